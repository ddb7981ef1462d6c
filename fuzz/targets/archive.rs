//! Bytes as an object name, a peer's progress, a log segment, or the decompressed body of one.
#![no_main]

use archive::{BaseName, Link, Mark, Point, Segment, SegmentName, TimelineName};
use fuzz::Outcome;
use proto::raftpb::Entry;

fuzz::target!(run, seeds);

const TIMELINE: TimelineName = TimelineName { number: 1, cluster: types::ClusterId(2), nonce: 3 };

fn run(bytes: &[u8]) -> Outcome {
    let text = String::from_utf8_lossy(bytes);
    let is_name = TimelineName::parse(&text).is_some()
        || archive::is_note(TIMELINE, &text)
        || archive::Progress::parse(&text).is_some()
        || BaseName::parse(TIMELINE, &text, 0).is_some()
        || SegmentName::parse(TIMELINE, &text, 0).is_some();
    let len = (bytes.len() as u32).to_le_bytes();
    let wrapped = [&b"oxetcdlg\x01\0\0\0"[..], &len, &lz4_flex::block::compress(bytes)].concat();
    let Ok(segment) = Segment::decode(bytes).or_else(|_| Segment::decode(&wrapped)) else {
        return if is_name { Outcome::Accepted } else { Outcome::Refused };
    };
    assert_eq!(segment.entries.last().map(|entry| entry.index), segment.marks.last().map(|mark| mark.index));
    assert_eq!(Segment::decode(&segment.encode()), Ok(segment));
    Outcome::Accepted
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let entries = vec![Entry { index: 8, term: 2, data: Some("request".into()), ..Entry::default() }];
    let marks = vec![Mark { index: 8, revision: 3, time_us: 1 << 50, is_late: false }];
    let object = Segment { from: Link { index: 7, hash: 9 }, min_lease_ttl: 2, entries, marks }.encode();
    let name = SegmentName { to: Point::default(), from_index: 0, from_revision: 1, crc: 5, size: 0 };
    vec![
        ("body".into(), lz4_flex::block::decompress(&object[16..], 1000).expect("it was just compressed")),
        ("object".into(), object.to_vec()),
        ("segment-name".into(), name.path(TIMELINE).into()),
        ("note-name".into(), format!("{TIMELINE}/note/clock_1_2_3_4_-5_true_6").into()),
        ("stop-name".into(), format!("{TIMELINE}/note/stopped_1_2_1700000000000000_3_4").into()),
        ("progress".into(), format!("{TIMELINE} 9-a-3-77 none 5").into()),
        ("base-name".into(), BaseName { at: name.to, size: 0 }.path(TIMELINE).into()),
    ]
}
