//! Batches, which go as a frame, and as a list of rows after a refusal.

use super::*;

/// Runs a test with a writer of batches, and its router.
fn with_batches(timeout: Duration, test: impl AsyncFnOnce(&mut BatchWriter<()>, &mut Router)) {
    with_router(async |channel, router| {
        let mut writer = BatchWriter::new(&router.env, (channel, BearerToken::default()), "r1", 4, timeout);
        test(&mut writer, router).await;
    });
}

/// Writes a batch with a row for each value, while the router does its part.
async fn write(writer: &mut BatchWriter<()>, values: &[v1::field::Value], router: impl Future) -> PartOutcome {
    let row = |(value, time): (&v1::field::Value, i64)| v1::Row {
        measurement: "cpu".into(),
        tags: vec![v1::Tag { key: "host".into(), value: "h1".into() }],
        time: Some(time),
        fields: vec![v1::Field { name: "v".into(), value: Some(value.clone()) }],
    };
    writer.push("db".into(), values.iter().zip(0..).map(row).map(PackedRow::from).collect(), ());
    writer.start(|()| {});
    let (((), mut parts), _) = tokio::join!(writer.next(), router);
    assert_eq!((parts.len(), parts[0].0), (1, values.len()));
    parts.remove(0).1
}

const VALUES: [v1::field::Value; 2] = [v1::field::Value::I64(1), v1::field::Value::I64(2)];

fn conflict() -> Failure {
    Failure::new(Code::TypeConflict, "the frame was not written")
}

/// Answers the next request, which must be a list of rows, and refuses some of them. Returns its id.
async fn judge_rows(router: &mut Router, rejected_total: u64) -> Option<v1::RequestId> {
    let arrived = router.next().await;
    assert_eq!((arrived.rows, &*arrived.request.database), (2, "db"));
    arrived.reply(v1::FrameReply { rejected_total, ..Default::default() });
    arrived.request.request
}

#[test]
fn a_refused_frame_is_sent_as_rows_and_so_are_batches_until_one_is_clean() {
    with_batches(PATIENCE, async |writer, router| {
        let refuse = async {
            let frame = router.next().await;
            assert_eq!((frame.frame().rows(), &*frame.request.database), (2, "db"));
            frame.fails(conflict());
            assert_ne!(judge_rows(router, 1).await, frame.request.request, "a shard may remember the refusal");
        };
        let outcome = write(writer, &VALUES, refuse).await;
        assert!(matches!(outcome, PartOutcome::Answered(reply) if reply.rejected_total == 1));
        write(writer, &VALUES, judge_rows(router, 0)).await;
        let outcome = write(writer, &VALUES, router.store(1)).await;
        assert!(matches!(outcome, PartOutcome::Answered(reply) if reply.points == 2));
        // No frame can have both of these.
        write(writer, &[v1::field::Value::I64(1), v1::field::Value::Boolean(true)], judge_rows(router, 1)).await;
    });
}

#[test]
fn rows_keep_the_id_of_a_frame_that_may_be_stored() {
    with_batches(PATIENCE, async |writer, router| {
        let refuse_twice = async {
            let first = router.next().await;
            first.breaks_the_stream();
            let again = router.next().await;
            assert_eq!(again.identity(), first.identity());
            again.fails(conflict());
            let rows = router.next().await;
            assert_eq!((rows.rows, rows.request.request), (2, first.request.request));
            rows.fails(Failure::new(Code::RequestIdReused, "other bytes"));
        };
        let outcome = write(writer, &VALUES, refuse_twice).await;
        assert!(matches!(outcome, PartOutcome::Unknown(failure) if failure.code == Code::Unknown));
    });
}

#[test]
fn at_a_limit_on_series_rows_go_without_an_id_and_only_once() {
    with_batches(PATIENCE, async |writer, router| {
        let refuse = async {
            router.next().await.fails(Failure::new(Code::PartlyRefused, "stored by s1, not stored by s2"));
            assert_eq!(judge_rows(router, 1).await, None);
        };
        let outcome = write(writer, &VALUES, refuse).await;
        assert!(matches!(outcome, PartOutcome::Answered(reply) if reply.rejected_total == 1));
        let doubt = Failure::new(Code::Unknown, "no answer");
        let outcome = write(writer, &VALUES, async { router.next().await.fails(doubt.clone()) }).await;
        assert_eq!(outcome, PartOutcome::Unknown(doubt));
    });
}

#[test]
fn silence_is_unknown_and_an_overload_is_not() {
    with_batches(Duration::from_secs(1), async |writer, router| {
        let full = Failure::new(Code::Overloaded, "full").retry_after_ms(60_000);
        let outcome = write(writer, &VALUES, async { router.next().await.fails(full.clone()) }).await;
        assert_eq!(outcome, PartOutcome::NotStored(full));
        let outcome = write(writer, &VALUES, router.next()).await;
        assert_eq!(outcome, PartOutcome::Unknown(Failure::new(Code::Unknown, "r1 did not answer within 1s")));
    });
}
