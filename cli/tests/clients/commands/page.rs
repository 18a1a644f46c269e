//! Reads a help page: the flags, what they take, and which are required.

/// Flags that are not drawn. The first five take whole queries, for which the manual's examples are run; the next two
/// have tests of their own in the router, the next seven in `steps.rs`, and the credentials in `tests`.
const NOT_DRAWN: [&str; 19] = [
    "--max-staleness",
    "--flux",
    "--influxql",
    "--promql",
    "--sql",
    "--explain",
    "--time-zone",
    "--with-empty",
    "--function",
    "--period",
    "--ahead",
    "--top",
    "--bottom",
    "--quantile",
    "--count-values",
    "--ca-cert",
    "--tls",
    "--certs",
    "--token-file",
];

/// The help page of one command.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) command: &'static str,
    pub(crate) text: String,
    /// In the order of the page.
    pub(crate) flags: Vec<Flag>,
}

/// A flag, or an argument that stands without one.
#[derive(Clone, Debug)]
pub(crate) struct Flag {
    /// The flag as it is typed, such as `--db`, or the placeholder of an argument, such as `<FILE>`.
    pub(crate) name: String,
    pub(crate) takes_value: bool,
    pub(crate) is_required: bool,
    /// The values that the page lists; none if it lists none.
    pub(crate) values: Vec<String>,
}

impl Page {
    pub(crate) fn read(command: &'static str, text: String) -> Self {
        let usage =
            text.lines().find_map(|line| line.strip_prefix("Usage: ")).expect("a help page has a line of usage");
        let mut flags: Vec<Flag> = Vec::new();
        for line in drawn_lines(&text) {
            if let Some((mut name, takes_value)) = offered(line) {
                // An argument may be needed only in the first form of the command.
                let needed = name.replace('[', "<").replace(']', ">");
                if usage.split(' ').any(|word| word == needed) {
                    name = needed;
                }
                let is_required = !name.starts_with('[') && usage.split(' ').any(|word| word == name);
                flags.push(Flag { name, takes_value, is_required, values: Vec::new() });
            } else if let Some(flag) = flags.last_mut() {
                flag.values.extend(listed(line.trim()));
            }
        }
        flags.retain(|flag| !NOT_DRAWN.contains(&&*flag.name));
        // Only plain line protocol is imported here, which needs a file and a database.
        for flag in flags.iter_mut().filter(|_| command == "import") {
            match &*flag.name {
                "[FILE]..." => *flag = Flag { name: "FILE".to_owned(), is_required: true, ..flag.clone() },
                "--db" => flag.is_required = true,
                "--format" => flag.values = vec!["lp".to_owned()],
                _ => {}
            }
        }
        Self { command, text, flags }
    }
}

/// Leaves out the sections on tables and on other servers, whose flags are tested in `tests`.
fn drawn_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut is_drawn = true;
    text.lines().filter(move |line| {
        if !line.starts_with(' ') && line.ends_with(':') {
            is_drawn = !["CSV", "InfluxDB", "Prometheus", "Either server"].iter().any(|word| line.contains(word));
        }
        is_drawn
    })
}

/// Returns the flag or the argument that a line introduces, and true if it takes a value.
fn offered(line: &str) -> Option<(String, bool)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let indent = line.len() - line.trim_start().len();
    match &*words {
        [argument] if indent == 2 && argument.starts_with(['<', '[']) => Some(((*argument).to_owned(), false)),
        // A flag with a short form is indented less.
        [short, name] if indent == 2 && short.starts_with('-') => Some(((*name).to_owned(), false)),
        [name, takes @ ..] if indent == 6 && name.starts_with("--") => Some(((*name).to_owned(), !takes.is_empty())),
        _ => None,
    }
}

/// Returns the values in `[possible values: a, b]`, or the one in `- a: What it means`.
fn listed(line: &str) -> Vec<String> {
    if let Some(all) = line.strip_prefix("[possible values: ") {
        return all.trim_end_matches(']').split(", ").map(str::to_owned).collect();
    }
    let one = line.strip_prefix("- ").and_then(|line| line.split_once(": "));
    one.map(|(value, _)| value.to_owned()).into_iter().collect()
}
