//! Lists the HTTP paths of routers and nodes with their methods and query parameters, read from the source code of the
//! servers.

use syn::visit::Visit;
use syn::{Expr, ExprMethodCall, File, Item, ItemFn, ItemStruct, Lit, LitStr};

use super::rust::text;
use super::{Lines, read};

pub(super) fn paths() -> Lines {
    let mut lines = Lines::new();
    for (server, folder, file) in [("router", "router/src/http", "mod"), ("node", "node/src", "http")] {
        let file = &parse(folder, file);
        Routes { server, folder, file, prefix: "", lines: &mut lines }.visit_file(file);
    }
    lines
}

fn parse(folder: &str, file: &str) -> File {
    let text = read(&format!("{folder}/{file}.rs")).unwrap_or_else(|| panic!("{folder}/{file}.rs is not there"));
    syn::parse_file(&text).unwrap_or_else(|error| panic!("{folder}/{file}.rs: {error}"))
}

/// Finds each `.route("/path", get(handler))`, and follows each `.nest("/prefix", routes())`.
struct Routes<'a> {
    server: &'static str,
    folder: &'static str,
    file: &'a File,
    prefix: &'a str,
    lines: &'a mut Lines,
}

impl<'ast> Visit<'ast> for Routes<'_> {
    fn visit_expr_method_call(&mut self, call: &'ast ExprMethodCall) {
        if call.method == "route" || call.method == "nest" {
            let Some(Expr::Lit(path)) = call.args.first() else { panic!("{} is no path in words", text(&call.args)) };
            let Lit::Str(path) = &path.lit else { panic!("{} is no path in words", text(path)) };
            let path = format!("{}{}", self.prefix, path.value());
            if call.method == "nest" {
                self.nested(&path, &call.args[1]);
            } else {
                self.served(&path, &call.args[1]);
            }
        }
        syn::visit::visit_expr_method_call(self, call);
    }
}

impl Routes<'_> {
    /// Adds the routes of a function of the same file under a prefix.
    fn nested(&mut self, prefix: &str, routes: &Expr) {
        let Expr::Call(call) = routes else { panic!("{prefix}: {} calls no function", text(routes)) };
        Routes { prefix, lines: self.lines, ..*self }.visit_item_fn(function(self.file, &text(&call.func)));
    }

    /// Adds a path with each method of `get(handler).post(other)`.
    fn served(&mut self, path: &str, methods: &Expr) {
        let (method, handler) = match methods {
            Expr::Call(call) => (text(&call.func), call.args.first()),
            Expr::MethodCall(call) => {
                self.served(path, &call.receiver);
                (call.method.to_string(), call.args.first())
            }
            other => panic!("{path}: {} names no method", text(other)),
        };
        let line = format!("{} {} {path}", self.server, method.to_uppercase());
        if let Some(Expr::Path(handler)) = handler {
            let names: Vec<String> = handler.path.segments.iter().map(|part| part.ident.to_string()).collect();
            let parameters = match &names[..] {
                [name] => parameters(self.file, name),
                [.., module, name] => parameters(&parse(self.folder, module), name),
                [] => Vec::new(),
            };
            self.lines.extend(parameters.into_iter().map(|parameter| format!("{line} ?{parameter}")));
        }
        self.lines.insert(line);
    }
}

/// Returns the query parameters of a handler: the fields of the `T` in its argument of type `Query<T>`.
fn parameters(file: &File, handler: &str) -> Vec<String> {
    let mut takes = text(&function(file, handler).sig.inputs);
    for item in &file.items {
        if let Item::Type(alias) = item {
            takes = takes.replace(&format!(": {}", alias.ident), &format!(": {}", text(&alias.ty)));
        }
    }
    let Some(named) = takes.split_once("Query<").and_then(|(_, rest)| rest.split_once('>')) else { return Vec::new() };
    let of = file.items.iter().find_map(|item| match item {
        Item::Struct(one) if one.ident == named.0 => Some(one),
        _ => None,
    });
    names(of.unwrap_or_else(|| panic!("{handler} takes {}, which is not in its file", named.0)))
}

fn function<'f>(file: &'f File, name: &str) -> &'f ItemFn {
    let found = file.items.iter().find_map(|item| match item {
        Item::Fn(one) if one.sig.ident == name => Some(one),
        _ => None,
    });
    found.unwrap_or_else(|| panic!("{name} is not in the file that the route names"))
}

/// Returns the names by which serde reads the fields.
fn names(of: &ItemStruct) -> Vec<String> {
    let mut names = Vec::new();
    for field in &of.fields {
        let mut name = text(&field.ident);
        for attribute in field.attrs.iter().filter(|attribute| attribute.path().is_ident("serde")) {
            let read = attribute.parse_nested_meta(|meta| {
                match (meta.path.is_ident("alias"), meta.path.is_ident("rename")) {
                    (true, _) => names.push(meta.value()?.parse::<LitStr>()?.value()),
                    (_, true) => name = meta.value()?.parse::<LitStr>()?.value(),
                    _ if meta.input.peek(syn::Token![=]) => drop(meta.value()?.parse::<Expr>()?),
                    _ => {}
                }
                Ok(())
            });
            read.unwrap_or_else(|error| panic!("{}: {error}", text(attribute)));
        }
        names.push(name);
    }
    names
}

#[test]
fn a_parameter_has_all_of_its_names() {
    let text = "struct Params { #[serde(default, alias = \"db\")] bucket: Option<String>, org: Option<String> }
                type Parsed = Result<Query<Params>, Rejection>;
                async fn write(request: Request, params: Parsed) {}
                async fn ping() {}";
    let file = syn::parse_file(text).expect("this is Rust");
    assert_eq!(parameters(&file, "write"), ["db", "bucket", "org"]);
    assert!(parameters(&file, "ping").is_empty());
}
