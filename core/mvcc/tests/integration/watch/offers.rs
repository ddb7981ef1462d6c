//! Progress notifications that nobody has requested.

use super::*;

#[test]
fn progress_is_offered_once_per_revision_to_watchers_that_accept_it_and_lack_it() {
    let mut fixture = Fixture::new();
    let mut hub = Hub::new(fixture.view());
    let stream = hub.open();
    for (key, wants_progress) in [("quiet", true), ("quiet", false), ("A", true)] {
        let (range, wants) = (KeyRange::Single(key.into()), Wants::default());
        let spec =
            Spec { watch_id: 0, range, start_revision: 0, wants, takes_fragments: false, wants_progress };
        hub.create(stream, spec).unwrap();
    }
    let offer = |hub: &mut Hub| {
        hub.offer_progress(stream);
        let mut told = Vec::new();
        let mut sink = |_, message: Message| {
            told.push((message.watch_id, message.revision, message.content == Content::Progress));
            Room::Left
        };
        while hub.step(&mut |_, batch| Some(batch.clone()), &mut sink).unwrap() {}
        told
    };
    large_revision::put(&mut fixture, ["A".into()], 1);
    hub.advance(fixture.view());
    assert_eq!(offer(&mut hub), [(2, 2, false), (0, 2, true)]);
    assert_eq!(offer(&mut hub), []);
    large_revision::put(&mut fixture, ["B".into()], 1);
    hub.advance(fixture.view());
    hub.ask_progress(stream);
    assert_eq!(offer(&mut hub), [(-1, 3, true)], "the response to a request covers all watchers");
}
