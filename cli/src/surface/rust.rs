//! Lists the public API of the Rust client, read from its source: names with their types and signatures. Of the crate
//! `types` it includes what the client and its example mention, and of `env` what the example uses.
//!
//! Macros are not expanded, so the ids and codes of `types` are missing. Items that are hidden from the documentation
//! serve the other crates of the workspace, and are left out.

use std::collections::{BTreeMap, BTreeSet};

use syn::spanned::Spanned;
use syn::{
    Attribute, Fields, FnArg, ImplItem, Item, ItemImpl, ReturnType, Signature, TraitItem, Type, UseTree, Visibility,
};

use super::{Lines, read};

const EXAMPLE: &str = "crates/client/examples/write.rs";
/// Items of `env` by which the example gets a clock and the rest of the system.
const OF_ENV: [&str; 4] = ["env::Env", "env::Env.clock", "env::Clock::wall", "env::real::env"];

pub(super) fn client() -> Lines {
    let client = Crate::read("client");
    let mut lines = client.lines();
    let is_needed = |line: &String| OF_ENV.contains(&thing(line));
    lines.extend(Crate::read("env").lines().into_iter().filter(is_needed));
    let example = read(EXAMPLE).expect("the client has an example");
    let mut spoken: BTreeSet<String> = words(&example).collect();
    let mut types = Crate::read("types").lines();
    // Items that are added may mention further types.
    loop {
        spoken.extend(lines.iter().flat_map(|line| words(line)));
        let is_spoken_of = |line: &String| {
            words(line).nth(1).is_some_and(|name| spoken.contains(&name) && !client.public.contains_key(&name))
        };
        let (taken, left): (Lines, Lines) = types.into_iter().partition(is_spoken_of);
        types = left;
        if taken.is_empty() {
            return lines;
        }
        lines.extend(taken);
    }
}

/// Returns the name of the item in a line: `env::Env.clock` in `env::Env.clock: Arc<dyn Clock>`.
fn thing(line: &str) -> &str {
    let name = line.split(['(', ' ']).next().unwrap_or_default();
    name.trim_end_matches(':')
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty()).map(str::to_owned)
}

/// Returns the source text of a piece of syntax in one line, however it was wrapped.
pub(super) fn text(of: &impl Spanned) -> String {
    let text = of.span().source_text().unwrap_or_default();
    let mut text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for (broken, whole) in
        [("( ", "("), ("< ", "<"), ("[ ", "["), (", )", ")"), (", >", ">"), (", ]", "]"), (" )", ")")]
    {
        text = text.replace(broken, whole);
    }
    text
}

/// One crate of the workspace.
struct Crate {
    items: Vec<Item>,
    /// Names that other crates can use, with their full paths.
    public: BTreeMap<String, String>,
}

impl Crate {
    fn read(name: &str) -> Self {
        let mut all = Self { items: Vec::new(), public: BTreeMap::new() };
        all.module(&format!("crates/{name}/src"), "lib", Some(name));
        all
    }

    /// Reads a module with everything in it. `path` is `None` for a module that other crates cannot name.
    fn module(&mut self, dir: &str, name: &str, path: Option<&str>) {
        let (text, inner) = match read(&format!("{dir}/{name}.rs")) {
            Some(text) if name == "lib" => (text, dir.to_owned()),
            Some(text) => (text, format!("{dir}/{name}")),
            None => (read(&format!("{dir}/{name}/mod.rs")).expect("a module has a file"), format!("{dir}/{name}")),
        };
        let file = syn::parse_file(&text).unwrap_or_else(|error| panic!("{dir}/{name}: {error}"));
        for item in file.items {
            match (&item, path) {
                (Item::Mod(module), _) if module.content.is_none() && !is_conditional(&module.attrs) => {
                    let name = module.ident.to_string();
                    let named = path
                        .filter(|_| is_public(&module.vis) && !is_hidden(&module.attrs))
                        .map(|path| format!("{path}::{name}"));
                    self.module(&inner, &name, named.as_deref());
                }
                (Item::Use(names), Some(path)) if is_public(&names.vis) && !is_hidden(&names.attrs) => {
                    self.export(&names.tree, path)
                }
                (item, Some(path)) => {
                    if let Some(name) = name_of(item) {
                        self.public.insert(name.clone(), format!("{path}::{name}"));
                    }
                }
                _ => {}
            }
            self.items.push(item);
        }
    }

    fn export(&mut self, tree: &UseTree, path: &str) {
        match tree {
            UseTree::Path(inner) => self.export(&inner.tree, path),
            UseTree::Group(group) => group.items.iter().for_each(|inner| self.export(inner, path)),
            UseTree::Name(name) => drop(self.public.insert(name.ident.to_string(), format!("{path}::{}", name.ident))),
            UseTree::Rename(name) => {
                drop(self.public.insert(name.ident.to_string(), format!("{path}::{}", name.rename)))
            }
            UseTree::Glob(_) => panic!("{path} exports a glob: name what it offers"),
        }
    }

    fn lines(&self) -> Lines {
        let mut lines = Lines::new();
        for item in &self.items {
            if let Item::Impl(block) = item
                && let Type::Path(of) = &*block.self_ty
                && let Some(path) = of.path.segments.last().and_then(|name| self.public.get(&name.ident.to_string()))
            {
                implemented(path, block, &mut lines);
            } else if let Some(path) = name_of(item).and_then(|name| self.public.get(&name)) {
                defined(path, item, &mut lines);
            }
        }
        lines
    }
}

fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

fn is_hidden(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| text(attribute) == "#[doc(hidden)]")
}

fn is_conditional(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident("cfg"))
}

/// Returns the name of an item that is public in its module.
fn name_of(item: &Item) -> Option<String> {
    let (visibility, name) = match item {
        Item::Const(one) => (&one.vis, &one.ident),
        Item::Enum(one) => (&one.vis, &one.ident),
        Item::Fn(one) => (&one.vis, &one.sig.ident),
        Item::Struct(one) => (&one.vis, &one.ident),
        Item::Trait(one) => (&one.vis, &one.ident),
        Item::Type(one) => (&one.vis, &one.ident),
        _ => return None,
    };
    is_public(visibility).then(|| name.to_string())
}

fn defined(path: &str, item: &Item, lines: &mut Lines) {
    let name = path.to_owned();
    let (line, attributes): (String, &[Attribute]) = match item {
        Item::Const(one) => (format!("{path}: {}", text(&one.ty)), &[]),
        Item::Type(one) => (format!("{path} = {}", text(&one.ty)), &[]),
        Item::Fn(one) => (signature(path, &one.sig), &[]),
        Item::Trait(one) => {
            let methods =
                one.items.iter().filter_map(|item| if let TraitItem::Fn(one) = item { Some(&one.sig) } else { None });
            lines.extend(methods.map(|method| signature(&format!("{path}::{}", method.ident), method)));
            (name, &one.attrs)
        }
        Item::Struct(one) => {
            let public = one.fields.iter().map(|field| is_public(&field.vis));
            fields(path, &one.fields, &public.collect::<Vec<_>>(), lines);
            (name, &one.attrs)
        }
        Item::Enum(one) => {
            for variant in &one.variants {
                let path = format!("{path}::{}", variant.ident);
                fields(&path, &variant.fields, &vec![true; variant.fields.len()], lines);
                lines.insert(path);
            }
            (name, &one.attrs)
        }
        _ => return,
    };
    lines.insert(line);
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
        let derived = attribute.parse_nested_meta(|meta| {
            lines.extend(meta.path.segments.last().map(|name| format!("{path} is {}", name.ident)));
            Ok(())
        });
        derived.expect("a derive lists paths");
    }
}

fn fields(path: &str, fields: &Fields, public: &[bool], lines: &mut Lines) {
    for (at, field) in fields.iter().enumerate().filter(|(at, _)| public[*at]) {
        let name = field.ident.as_ref().map_or_else(|| at.to_string(), ToString::to_string);
        lines.insert(format!("{path}.{name}: {}", text(&field.ty)));
    }
}

fn implemented(path: &str, block: &ItemImpl, lines: &mut Lines) {
    if let Some((of, _)) = &block.trait_ {
        // Callers do not rely on what happens when a value is dropped.
        lines.extend(
            of.segments.last().filter(|name| name.ident != "Drop").map(|name| format!("{path} is {}", text(name))),
        );
        return;
    }
    for item in &block.items {
        match item {
            ImplItem::Fn(one) if is_public(&one.vis) && !is_hidden(&one.attrs) => {
                lines.insert(signature(&format!("{path}::{}", one.sig.ident), &one.sig));
            }
            ImplItem::Const(one) if is_public(&one.vis) => {
                lines.insert(format!("{path}::{}: {}", one.ident, text(&one.ty)));
            }
            _ => {}
        }
    }
}

/// Formats a function with its types only, because callers never write the names of its arguments.
fn signature(path: &str, of: &Signature) -> String {
    let takes = of.inputs.iter().map(|input| match input {
        FnArg::Receiver(receiver) => text(receiver).trim_start_matches("mut ").to_owned(),
        FnArg::Typed(one) => text(&one.ty),
    });
    let takes: Vec<String> = takes.collect();
    let gives = match &of.output {
        ReturnType::Default => String::new(),
        ReturnType::Type(_, of) => format!(" -> {}", text(of)),
    };
    let generics = if of.generics.params.is_empty() { String::new() } else { format!(" for {}", text(&of.generics)) };
    let bounds = of.generics.where_clause.as_ref().map_or_else(String::new, |bounds| format!(" {}", text(bounds)));
    let awaited = if of.asyncness.is_some() { ", async" } else { "" };
    format!("{path}({}){gives}{generics}{bounds}{awaited}", takes.join(", "))
}

#[test]
fn a_signature_is_one_line_of_types() {
    let broken = "async fn push(\n    &mut self,\n    rows: &[(\n        &str,\n        u64,\n    )],\n) -> \
                  Result<\n    u64,\n    Failure,\n>";
    let broken = syn::parse_str(broken).expect("this is Rust");
    assert_eq!(signature("W::push", &broken), "W::push(&mut self, &[(&str, u64)]) -> Result<u64, Failure>, async");
}
