//! Answers queries as text over a few rows, as the tests of the languages do.

#[path = "../../crates/language/tests/language/world.rs"]
#[expect(dead_code, reason = "the tests use the rest")]
mod world;

use std::sync::Arc;

use meridian_language::{Catalogue, QueryRun};
use meridian_types::{Failure, Timestamp};
use world::{Way, World};

/// Rows of all types, with gaps, and at the ends of time and of numbers.
const ROWS: &str = r#"
m,host=a,site=Łódź f=1.5,i=3i,u=7u,s="on",b=true 1767225600
m,host=a,site=Łódź f=-1e308,i=9223372036854775807i,s="" 1767225630
m,host=a,site=Łódź i=-9223372036854775808i,u=18446744073709551615u,b=false 1767229200
m,host=b f=1e308,i=0i,s="ä,\"" 1767225600
m,host=b f=0 -9214560000
m,host=b f=2 9214646399
__metrics__,__name__=h,host=a,le=1 value=3 1767225600
__metrics__,__name__=h,host=a,le=1 value=1 1767225630
__metrics__,__name__=h,host=a,le=+Inf value=5 1767225630
n,host=a,le=0.5 f=4 1767225600"#;

/// Begins a query on the day after these rows, and takes its whole answer. The database is called `answers`.
pub fn take_all(begin: impl FnOnce(Arc<dyn Catalogue>, Timestamp) -> Result<Box<dyn QueryRun>, Failure>) {
    let world = Arc::new(World::load(ROWS));
    let now = Timestamp::default().saturating_add(1_767_312_000_000_000_000);
    if let Ok(answer) = begin(Arc::clone(&world) as _, now) {
        drop(world.parts(answer, Way { shards: 2, batch_rows: 3, is_plain: false }, &mut drop));
    }
}
