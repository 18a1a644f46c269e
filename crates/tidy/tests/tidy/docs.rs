//! Tests of pages: generated ones are current, design pages explain each decision in full, links lead to files and
//! headings, and each page of the manual is in an index.

use std::fmt::Write as _;

use meridian_types::{Code, Duration, Kind};

use crate::{assert_none, source, tree};

/// Name of the page that lists the others of its folder.
const INDEX: &str = "README.md";

const ERRORS: &str = "docs/reference/errors.md";

const LIMITS: &str = "docs/reference/limits.md";
/// The table of limits stands between these lines of its page.
const LIMITS_BEGIN: &str = "<!-- limits -->\n";
const LIMITS_END: &str = "<!-- end of the limits -->\n";

/// All kinds, in the order of the page.
const KINDS: [Kind; 8] = [
    Kind::Fix,
    Kind::NotFound,
    Kind::Exists,
    Kind::NotAllowed,
    Kind::Retry,
    Kind::Overloaded,
    Kind::Unknown,
    Kind::Broken,
];

fn remedy(kind: Kind) -> &'static str {
    match kind {
        Kind::Fix => "change the request",
        Kind::NotFound => "name something that exists, or create it",
        Kind::Exists => "use what is there, or choose another name",
        Kind::NotAllowed => "get the permission, or connect to the right cluster",
        Kind::Retry => "certainly not applied: send again with the same request id",
        Kind::Overloaded => "certainly not applied: send again later, with the same request id",
        Kind::Unknown => "may or may not be applied: send again with the same request id",
        Kind::Broken => "internal error, from a bug or a disk failure: report it",
    }
}

fn errors_page() -> String {
    let mut page = String::from(
        "# Error codes\n\nEvery failure carries a code, and every code a kind that says what the caller must do. \
         Generated from `crates/types`:\n`MERIDIAN_BLESS=1 cargo test -p meridian-tidy` writes this page.\n\n\
         | kind | what to do |\n|---|---|\n",
    );
    for kind in KINDS {
        writeln!(page, "| {kind:?} | {} |", remedy(kind)).expect("a String takes everything");
    }
    for code in Code::ALL {
        write!(page, "\n## {code}\n\n**{}** Kind: {:?}.\n{}\n", code.title(), code.kind(), code.help())
            .expect("a String takes everything");
    }
    page
}

#[test]
fn the_page_of_error_codes_is_current() {
    let page = errors_page();
    if std::env::var_os("MERIDIAN_BLESS").is_some() {
        tree::write(ERRORS, &page);
    }
    assert!(tree::read(ERRORS) == page, "{ERRORS} is old: MERIDIAN_BLESS=1 cargo test -p meridian-tidy");
}

/// Computes a constant that is written as numbers with `*`, `-` and `<<`.
fn compute(written: &syn::Expr) -> u64 {
    match written {
        syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Int(number), .. }) => number.base10_parse().expect("a number"),
        syn::Expr::Binary(syn::ExprBinary { left, op: syn::BinOp::Mul(_), right, .. }) => {
            compute(left) * compute(right)
        }
        syn::Expr::Binary(syn::ExprBinary { left, op: syn::BinOp::Shl(_), right, .. }) => {
            compute(left) << compute(right)
        }
        syn::Expr::Binary(syn::ExprBinary { left, op: syn::BinOp::Sub(_), right, .. }) => {
            compute(left) - compute(right)
        }
        syn::Expr::Paren(inner) => compute(&inner.expr),
        _ => panic!("a limit is a number, or numbers with *, - and <<"),
    }
}

/// Writes 65535 as `65,535`.
fn with_commas(number: u64) -> String {
    let digits = number.to_string();
    let groups: Vec<_> = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

/// Writes a limit with the unit that its name ends in.
fn with_unit(name: &str, value: u64) -> String {
    if name.contains("_NANOS") {
        let nanos = i64::try_from(value).ok().and_then(Duration::from_nanos);
        return nanos.expect("a span of time").to_string();
    }
    if !name.contains("_BYTES") {
        return with_commas(value);
    }
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10), ("bytes", 0)];
    let (unit, bits) =
        units.into_iter().find(|(_, bits)| value.is_multiple_of(1 << bits)).expect("1 divides everything");
    format!("{} {unit}", with_commas(value >> bits))
}

/// Makes a table of the public constants in a file: the doc comment and the value of each.
fn limits_table(text: &str) -> String {
    let mut table = String::from("| what | limit |\n|---|---|\n");
    for item in syn::parse_file(text).expect("the file compiles").items {
        if let syn::Item::Const(item) = item
            && matches!(item.vis, syn::Visibility::Public(_))
        {
            let comment = source::doc(&item.attrs);
            let what = comment.split_whitespace().collect::<Vec<_>>().join(" ");
            let limit = with_unit(&item.ident.to_string(), compute(&item.expr));
            writeln!(table, "| {} | {limit} |", what.trim_end_matches('.')).expect("a String takes everything");
        }
    }
    table
}

#[test]
fn the_table_of_limits_is_current() {
    let text = "/// A\n/// line.\npub const A_BYTES_MAX: usize = 64 << 10;\n\
                /// A name.\npub const B_BYTES_MAX: usize = 65_535;\n/// Rows.\npub const C_MAX: u32 = 1_000;\n\
                /// Ahead.\npub const D_NANOS: i64 = 60 * 1_000_000_000;\nconst _: () = ();";
    let rows = "| A line | 64 KiB |\n| A name | 65,535 bytes |\n| Rows | 1,000 |\n| Ahead | 1m |\n";
    assert_eq!(limits_table(text), format!("| what | limit |\n|---|---|\n{rows}"));

    let page = tree::read(LIMITS);
    let (before, rest) = page.split_once(LIMITS_BEGIN).expect("the page has the line before the table");
    let (_, after) = rest.split_once(LIMITS_END).expect("the page has the line after the table");
    let table = limits_table(&tree::read("crates/types/src/limits.rs"));
    let current = [before, LIMITS_BEGIN, &table, LIMITS_END, after].concat();
    if std::env::var_os("MERIDIAN_BLESS").is_some() {
        tree::write(LIMITS, &current);
    }
    assert!(tree::read(LIMITS) == current, "{LIMITS} is old: MERIDIAN_BLESS=1 cargo test -p meridian-tidy");
}

/// Parts of each decision on a design page.
const PARTS: [&str; 5] = ["Problem", "What we do", "Why it is right", "Rejected", "What would change our mind"];

/// Returns the link target that GitHub makes of a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.to_lowercase().replace(' ', "-");
    kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
}

/// Returns the violations of a design page's shape: a list of all decisions, then one section for each with all parts.
fn misshapen(path: &str, text: &str) -> Vec<String> {
    let mut sections = text.split("\n## ").map(|section| section.split_once('\n').unwrap_or((section, "")));
    let (_, list) = sections.next().unwrap_or_default();
    let listed = list.split("\n- [").skip(1).filter_map(|item| Some(item.split_once("](#")?.1.split_once(')')?.0));
    let (listed, sections): (Vec<&str>, Vec<_>) = (listed.collect(), sections.collect());
    let mut found = Vec::new();
    if listed.is_empty() || !sections.iter().map(|(heading, _)| anchor(heading)).eq(listed.iter().copied()) {
        found.push(format!("{path}: the list at its top has {listed:?}, which are not its sections"));
    }
    for (heading, body) in sections.into_iter().filter(|(heading, _)| *heading != "Table") {
        let missing = PARTS.iter().filter(|part| !body.contains(&format!("\n**{part}.**")));
        found.extend(missing.map(|part| format!("{path}, {heading}: no **{part}.**")));
    }
    found
}

#[test]
fn design_pages_explain_each_decision() {
    assert_eq!(misshapen("why.md", "# Why\n\n- [A](#a)\n\n## B\n\n**Problem.** C.\n").len(), 5);
    let pages = tree::files().into_iter().filter(|file| file.path.starts_with("docs/internals/design/"));
    let pages = pages.filter(|file| !file.path.ends_with(INDEX));
    let found: Vec<String> = pages.flat_map(|file| misshapen(&file.path, &file.text)).collect();
    assert_none("docs/internals/design", &found);
}

/// Returns those targets of a page's Markdown links that are files of the repository.
fn links(text: &str) -> Vec<String> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
    let local = targets.filter(|target| !target.contains("://") && !target.starts_with('#'));
    local.map(|target| target.split('#').next().unwrap_or_default().to_owned()).collect()
}

#[test]
fn links_lead_somewhere() {
    assert_eq!(links("[a](b.md#c) [d](https://e) [f](#g)"), ["b.md"]);
    let mut found = Vec::new();
    for file in tree::files().into_iter().filter(|file| file.path.ends_with(".md")) {
        let folder = file.path.rsplit_once('/').map_or("", |(folder, _)| folder);
        for link in links(&file.text) {
            if !tree::root().join(folder).join(&link).exists() {
                found.push(format!("{}: {link}", file.path));
            }
        }
    }
    assert_none("links to files that are not there", &found);
}

/// Returns the links of a page that name a heading, as file and anchor. The file is empty for the page itself.
fn links_to_headings(text: &str) -> Vec<(&str, &str)> {
    let targets = text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
    let links = targets.filter(|target| !target.contains("://")).filter_map(|target| target.split_once('#'));
    links.filter(|(file, _)| file.is_empty() || file.ends_with(".md")).collect()
}

/// True if one of a page's headings has this link target.
fn has_heading(text: &str, target: &str) -> bool {
    let headings = text.lines().filter(|line| line.starts_with('#'));
    headings.map(|line| anchor(line.trim_start_matches('#').trim())).any(|found| found == target)
}

#[test]
fn links_lead_to_headings_that_exist() {
    assert_eq!(links_to_headings("[a](b.md#c) [d](https://e#f) [g](#h) [i](j.md)"), [("b.md", "c"), ("", "h")]);
    assert_eq!(["a-b_c", "d"].map(|target| has_heading("## A `b_c`\n\nd\n", target)), [true, false]);
    let mut found = Vec::new();
    for page in tree::files().into_iter().filter(|file| file.path.ends_with(".md")) {
        let (folder, name) = page.path.rsplit_once('/').unwrap_or(("", &page.path));
        for (file, target) in links_to_headings(&page.text) {
            let path = format!("./{folder}/{}", if file.is_empty() { name } else { file });
            if !has_heading(&tree::read(&path), target) {
                found.push(format!("{}: {file}#{target}", page.path));
            }
        }
    }
    assert_none("links to headings that are not there", &found);
}

/// Returns the pages of the manual.
fn manual() -> Vec<tree::File> {
    tree::files().into_iter().filter(|file| file.path.starts_with("docs/") && file.path.ends_with(".md")).collect()
}

/// Makes a page for the test of a rule.
fn example(path: &str, text: &str) -> tree::File {
    tree::File { path: path.to_owned(), text: text.to_owned() }
}

/// True for a page that is in none of the manual's folders.
fn is_at_the_top(page: &tree::File) -> bool {
    page.path.matches('/').count() == 1
}

/// Returns the pages that the index of their folder does not link to. An index belongs into that of the folder above.
fn unlisted(pages: &[tree::File]) -> Vec<&str> {
    let is_listed = |path: &str| {
        let entry = path.strip_suffix(INDEX).map_or(path, |folder| folder.trim_end_matches('/'));
        let (folder, _) = entry.rsplit_once('/').unwrap_or_default();
        let index = pages.iter().find(|page| page.path == format!("{folder}/{INDEX}"));
        index.is_some_and(|index| links(&index.text).iter().any(|link| format!("{folder}/{link}") == path))
    };
    pages.iter().filter(|page| !is_at_the_top(page) && !is_listed(&page.path)).map(|page| page.path.as_str()).collect()
}

#[test]
fn every_page_is_in_the_index_of_its_folder() {
    let pages = [
        example("docs/README.md", "[a](a/README.md)"),
        example("docs/a/README.md", "[b](b.md#c)"),
        example("docs/a/b.md", "[d](d.md)"),
        example("docs/a/d.md", ""),
        example("docs/a/e/README.md", ""),
        example("docs/f/g.md", ""),
    ];
    assert_eq!(unlisted(&pages), ["docs/a/d.md", "docs/a/e/README.md", "docs/f/g.md"]);
    let found: Vec<String> = unlisted(&manual()).into_iter().map(str::to_owned).collect();
    assert_none("pages that the README.md of their folder does not list", &found);
}

/// True for a page of one line with a link. Such pages stay at the paths that earlier releases name in their messages.
fn is_pointer(page: &tree::File) -> bool {
    page.text.lines().count() == 1 && !links(&page.text).is_empty()
}

#[test]
fn the_top_of_the_manual_has_only_its_index_and_pointers() {
    let texts = ["See [a](b/a.md).\n", "# A\n\nSee [a](b/a.md).\n", "Gone.\n"];
    assert_eq!(texts.map(|text| is_pointer(&example("docs/a.md", text))), [true, false, false]);
    let pages = manual().into_iter().filter(|page| is_at_the_top(page) && page.path != format!("docs/{INDEX}"));
    let found: Vec<String> = pages.filter(|page| !is_pointer(page)).map(|page| page.path).collect();
    assert_none("pages that belong into a folder of docs", &found);
}

/// Returns the paths of Rust files and pages that a page names in backticks, or at the end of a line of an example.
fn named_paths(text: &str) -> Vec<String> {
    let words = text.split(|c: char| c.is_whitespace() || "`()[],:;".contains(c));
    let is_path = |word: &&str| {
        let plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
        plain && word.contains('/') && (word.ends_with(".rs") || word.ends_with(".md"))
    };
    words.filter(is_path).map(str::to_owned).collect()
}

#[test]
fn paths_in_pages_exist() {
    assert_eq!(named_paths("see `a/b.rs`, https://c/d.md x.rs\n e/f.md:"), ["a/b.rs", "//c/d.md", "e/f.md"]);
    let mut found = Vec::new();
    for file in tree::files().into_iter().filter(|file| file.path.ends_with(".md")) {
        let folder = tree::root().join(file.path.rsplit_once('/').map_or("", |(folder, _)| folder));
        for path in named_paths(&file.text).into_iter().filter(|path| !path.starts_with("//")) {
            if !tree::root().join(&path).exists() && !folder.join(&path).exists() {
                found.push(format!("{}: {path}", file.path));
            }
        }
    }
    assert_none("files that a page names and that are not there", &found);
}
