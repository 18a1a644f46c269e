//! Programs as people write them, and errors.

use proptest::prelude::*;

use super::*;

fn failure(text: &str) -> String {
    parse(text).expect_err(text).in_text(text).message
}

#[test]
fn programs_as_people_write_them() {
    for text in [
        "from(bucket: \"b\") |> range(start: -1h) |> filter(fn: (r) => r._measurement == \"m\" \
         and r[\"my tag\"] =~ /a/)",
        "import \"strings\"\nimport v \"influxdata/influxdb/v1\"\noption task = {name: \"x\", every: 1h}\nx = 5",
        "f = (tables=<-, n=5, every) => {\n  a = n / 2\n  return tables |> limit(n: a)\n}\ndata |> f(every: 1m)",
        "x = if a then 1 else if b then 2 else 3\ny = {r with _value: -r._value, \"a b\": 1, c}",
        "d = [\"a\": 1, \"b\": 2]\ne = [:]\nl = [1, 2, 3,]",
        "a = \"x ${string(v: b)} y\" // why\nr = not exists r.x or a != b",
        "package main\nx = 1.0 * (2.0 + 3.0) ^ 2.0 % 5.0",
        "",
    ] {
        parse(text).unwrap_or_else(|fault| panic!("{text}: {}", fault.in_text(text)));
    }
}

#[test]
fn errors_name_their_place() {
    for (text, message) in [
        ("from(bucket \"b\")", "line 1, column 13: expected \")\", found a value"),
        ("x =\n  |> f()", "line 2, column 3: expected a value, found \"|>\""),
        ("x = 5 |> f", "line 1, column 10: a pipe leads into a call: write parentheses after the function"),
        ("f(5)", "line 1, column 3: arguments have names: write name: value"),
        ("x = (a", "line 1, column 7: expected \")\", found the end of the query"),
        ("f = () => { x = 5 }", "line 1, column 11: a function in braces ends with return"),
    ] {
        assert_eq!(failure(text), message, "{text}");
    }
}

#[test]
fn no_text_exhausts_the_stack() {
    for open in ["(", "[", "{a:", "f(a:", "-", "not ", "() => ", "if ", "\"${", "() => {return "] {
        assert!(failure(&open.repeat(20_000)).contains("column"), "{open}");
    }
    for chain in ["+x", " |> f()", ".a", "()", " and x"] {
        drop(parse(&format!("x{}", chain.repeat(100_000))).expect(chain));
    }
}

proptest! {
    #[test]
    fn any_text_is_a_program_or_an_error(text: String) {
        let _ = parse(&text);
    }

    #[test]
    fn any_tokens_are_a_program_or_an_error(words in prop::collection::vec(prop::sample::select(vec![
        "x", "(", ")", "{", "}", "[", "]", "=>", "=", "|>", ",", ":", "1", "1h", "\"a\"", "\"${x}\"", "/a/", "+", "-",
        "not", "exists", "if", "then", "else", "with", "return", "import", "option", "and", "or", "<-", ".",
        "2026-01-01",
    ]), 0..40)) {
        let _ = parse(&words.join(" "));
    }
}
