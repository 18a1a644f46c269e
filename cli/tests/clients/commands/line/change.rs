//! Draws command lines of `meridian delete`, `write` and `import`.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use meridian_model::{Delete, one_of};

use super::{Asks, Draft, HOURS, KEPT_HOURS};
use crate::commands::page::{Flag, Page};
use crate::commands::world;

impl Draft<'_> {
    pub(super) fn delete(&mut self, page: &Page, typed: &mut Vec<Vec<String>>) -> Asks {
        let measurement = Some(self.measurement(typed));
        let range = self.range(typed, HOURS - KEPT_HOURS, true);
        let tags = if self.has("--where") { self.tag_tests(false) } else { Vec::new() };
        if self.has("--where") {
            let conditions = tags.iter().map(|test| (&*test.tag, test.sign(), test.operand())).collect();
            let slips =
                [("temperature=3", "temperature"), ("host=~web.*", "TAG=VALUE"), ("temperature>3", "temperature")];
            let slip = *one_of(self.here.rng, &slips);
            self.conditions(typed, conditions, slip.0, slip.1);
        }
        if !self.has("--yes") && !self.has("--dry-run") {
            self.slips.push("--yes".to_owned());
        }
        self.others(page, typed, &["<MEASUREMENT>", "--start", "--end", "--where"]);
        Asks::Delete(Delete { measurement, tags, range })
    }

    /// Returns the rows to store, and the bytes for stdin.
    pub(super) fn store(&mut self, page: &Page, typed: &mut Vec<Vec<String>>) -> (Asks, Vec<u8>) {
        let rng = self.here.rng;
        let rows = world::rows(rng, self.here.now);
        let (unit, nanos) = match self.has("--precision") {
            true => *one_of(rng, &[("ns", 1), ("us", 1_000), ("ms", 1_000_000), ("s", 1_000_000_000)]),
            false => ("ns", 1),
        };
        if self.has("--precision") {
            typed.push(vec!["--precision".to_owned(), self.or_slip(unit, "minutes")]);
        }
        let mut text = world::lines(&rows, nanos).into_bytes();
        if rng.chance(0.3) {
            let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
            packed.write_all(&text).expect("a Vec takes everything");
            text = packed.finish().expect("a Vec takes everything");
        }
        let stdin = match page.flags.iter().find(|flag| flag.name.contains("FILE")) {
            Some(file) if self.has(&file.name) && rng.chance(0.5) => {
                let path = self.here.dir.join(format!("{}.lp", rng.u64()));
                let mut file =
                    std::fs::OpenOptions::new().create_new(true).write(true).open(&path).expect("a new file");
                file.write_all(&text).expect("there is room");
                typed.push(vec![self.or_slip(path.to_str().expect("plain names"), "missing.lp")]);
                Vec::new()
            }
            Some(file) if self.has(&file.name) => {
                typed.push(vec!["-".to_owned()]);
                text
            }
            _ => text,
        };
        self.others(page, typed, &["FILE", "[FILE]", "--precision"]);
        (Asks::Store(rows), stdin)
    }

    /// Types all flags that are not typed yet.
    fn others(&mut self, page: &Page, typed: &mut Vec<Vec<String>>, done: &[&str]) {
        let is_left = |flag: &&Flag| self.has(&flag.name) && !done.contains(&&*flag.name);
        let left: Vec<&Flag> = page.flags.iter().filter(is_left).collect();
        for flag in left {
            let value = match &*flag.name {
                "--batch-lines" => self.or_slip(one_of(self.here.rng, &["1", "7", "5000"]), "0"),
                "--parallel" => self.or_slip(one_of(self.here.rng, &["1", "3", "64"]), "65"),
                _ if flag.takes_value => self.common(flag),
                _ => {
                    typed.push(vec![flag.name.clone()]);
                    continue;
                }
            };
            typed.push(vec![flag.name.clone(), value]);
        }
    }
}
