//! Lists the HTTP paths of routers and nodes with their methods and query parameters: those of the OpenAPI document,
//! and those that the source code routes without a description.

use std::collections::BTreeMap;

use serde_json::Value;
use syn::visit::Visit;
use syn::{Expr, ExprLit, ExprMethodCall, ItemConst, Lit};

use super::rust::text;
use super::{Lines, read};

pub(super) fn paths() -> Lines {
    let mut lines = documented();
    for (server, path) in [("router", "router/src/http/mod.rs"), ("node", "node/src/http.rs")] {
        let source = read(path).unwrap_or_else(|| panic!("{path} is not there"));
        let file = syn::parse_file(&source).unwrap_or_else(|error| panic!("{path}: {error}"));
        Routes { server, lines: &mut lines, constants: BTreeMap::new() }.visit_file(&file);
    }
    lines
}

fn documented() -> Lines {
    let document: Value = serde_json::from_str(&meridian_router::openapi_document()).expect("the document is JSON");
    let mut lines = Lines::new();
    for (path, item) in document["paths"].as_object().expect("it has paths") {
        for (method, operation) in item.as_object().expect("a path has operations") {
            let line = format!("router {} {path}", method.to_uppercase());
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let names = parameters.filter(|one| one["in"] == "query").filter_map(|one| one["name"].as_str());
            lines.extend(names.map(|name| format!("{line} ?{name}")));
            lines.insert(line);
        }
    }
    lines
}

/// Finds each `.route("/path", get(handler))`.
struct Routes<'a> {
    server: &'static str,
    lines: &'a mut Lines,
    /// The constants so far that are strings, by their names.
    constants: BTreeMap<String, String>,
}

impl<'ast> Visit<'ast> for Routes<'_> {
    fn visit_item_const(&mut self, item: &'ast ItemConst) {
        self.constants.extend(string_of(&item.expr).map(|value| (item.ident.to_string(), value)));
    }

    fn visit_expr_method_call(&mut self, call: &'ast ExprMethodCall) {
        if call.method == "route" {
            let path = string_of(&call.args[0]).or_else(|| self.constants.get(&text(&call.args[0])).cloned());
            self.served(&path.unwrap_or_else(|| panic!("{} has no constant path", text(&call.args))), &call.args[1]);
        }
        syn::visit::visit_expr_method_call(self, call);
    }
}

fn string_of(expression: &Expr) -> Option<String> {
    if let Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) = expression { Some(text.value()) } else { None }
}

impl Routes<'_> {
    /// Adds a path with each method of `get(handler).post(other)`.
    fn served(&mut self, path: &str, methods: &Expr) {
        let method = match methods {
            Expr::Call(call) => text(&call.func),
            Expr::MethodCall(call) => {
                self.served(path, &call.receiver);
                call.method.to_string()
            }
            other => panic!("{path}: {} names no method", text(other)),
        };
        self.lines.insert(format!("{} {} {path}", self.server, method.to_uppercase()));
    }
}
