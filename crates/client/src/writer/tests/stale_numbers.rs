//! Series that a shard has forgotten, or that the writer has evicted.

use super::*;

fn send_keys() -> Failure {
    Failure::new(Code::SendKeys, "who is that?")
}

/// Leaves the next frame in doubt, and refuses its numbers at the second try. Returns the third.
async fn doubt_then_refuse(router: &mut Router) -> Arrived {
    let first = router.next().await;
    first.breaks_the_stream();
    router.next().await.fails(send_keys());
    let keyed = router.next().await;
    assert_eq!((keyed.request.request, keyed.request.shard), (first.request.request, first.request.shard));
    assert_eq!(keyed.frame().keyed_series().count(), keyed.frame().rows());
    keyed
}

#[test]
fn a_frame_in_doubt_is_settled_by_key_under_its_own_id() {
    // By key, the larger one takes two frames.
    for (rows, further_frames) in [(2, 0), (400, 1)] {
        on_a_router(WriterSettings::default(), async |writer, router| {
            for host in 0..rows {
                let key = SeriesKey::from_tags(&mut [("host", &format!("h{host:04000}"))]).expect("valid");
                let series = writer.series("cpu", &key);
                series.learn(ShardId(1), SeriesNumber(host));
                writer.push_to(&series, Timestamp::default(), &[("v", ValueRef::I64(1))]).await.expect("taken");
            }
            let serve = async {
                doubt_then_refuse(router).await.stored();
                router.store(further_frames).await
            };
            let (report, _) = flush(writer, serve).await;
            assert_eq!(report, Report { rows: rows.into(), points: rows.into(), ..Report::default() });
        });
    }
}

#[test]
fn a_frame_in_doubt_stays_unknown_if_its_keys_are_refused() {
    for code in [Code::RequestIdReused, Code::SendKeys, Code::SeriesLimit] {
        on_a_router(WriterSettings::default(), async |writer, router| {
            learn(writer, router).await;
            let rows = [push(writer, 0).await, push(writer, 2).await];
            let refuse = async { doubt_then_refuse(router).await.fails(Failure::new(code, "no")) };
            let (report, ()) = flush(writer, refuse).await;
            assert_eq!((report.rows, report.refused.len(), &*report.unknown[0].rows), (0, 0, &rows[..]), "{code}");
        });
    }
}

#[test]
fn a_full_cache_lets_no_row_overtake_an_earlier_one() {
    on_a_router(WriterSettings { series: 4, ..WriterSettings::default() }, async |writer, router| {
        learn(writer, router).await;
        for (host, value) in [(0, 1), (9, 2), (0, 3)] {
            writer.push("cpu", &key(host), Timestamp::default(), &[("v", ValueRef::I64(value))]).await.expect("taken");
        }
        let (_, stored) = flush(writer, router.store(2)).await;
        let mut found = BTreeMap::new();
        stored.iter().for_each(|arrived| apply(&mut found, &arrived.frame()));
        assert_eq!(found, BTreeMap::from([((0, 0), 3), ((9, 0), 2)]));
    });
}
