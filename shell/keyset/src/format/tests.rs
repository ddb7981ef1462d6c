use super::*;
use stdx::prng::Prng;

const CLEAN: &str = r#"@etcd-export 1
@prefix /app/
/app/config = {"path": "C:\\dir", "name": "Zoë"}
/app/empty = ""
/app/lock lease=00000000000000ff = a = b
"/app/two words" = "first\nsecond\n"
"/app/\xff" = "\x00\x1b[2J\u202e"
@end
"#;

fn kv(key: &[u8], value: &[u8], lease: i64) -> KeyValue {
    KeyValue { key: key.to_vec().into(), value: value.to_vec().into(), lease, ..KeyValue::default() }
}

fn clean_keys() -> Vec<KeyValue> {
    vec![
        kv(b"/app/config", r#"{"path": "C:\\dir", "name": "Zoë"}"#.as_bytes(), 0),
        kv(b"/app/empty", b"", 0),
        kv(b"/app/lock", b"a = b", 255),
        kv(b"/app/two words", b"first\nsecond\n", 0),
        kv(b"/app/\xff", "\0\x1b[2J\u{202e}".as_bytes(), 0),
    ]
}

fn written(prefix: &[u8], keys: &[KeyValue]) -> String {
    let mut text = header(prefix);
    keys.iter().for_each(|kv| push_line(&mut text, kv));
    text + END + "\n"
}

fn read(text: impl AsRef<[u8]>) -> Result<Vec<KeyValue>, Error> {
    let mut reader = Reader::new(text.as_ref())?;
    std::iter::from_fn(|| reader.next_key().transpose()).collect()
}

#[test]
fn text_stays_text_and_the_rest_is_quoted() {
    assert_eq!(written(b"/app/", &clean_keys()), CLEAN);
    assert_eq!(read(CLEAN), Ok(clean_keys()));
}

#[test]
fn any_bytes_are_read_back_and_none_reaches_a_terminal() {
    let words =
        "a|é|=| = | |\t|\n|\r|\"|'|`|\\|#|@|@end|lease=1|\0|\x1b|\u{85}|\u{a0}|\u{feff}|\u{202e}|\\n|\x0c";
    let pieces = Vec::from_iter(words.split('|').map(str::as_bytes).chain([&b"\xff"[..], b"\xc3"]));
    for seed in 0..2000 {
        let mut random = Prng::new(seed);
        let lease = if random.chance(1, 2) { 0 } else { random.next_u64().cast_signed() };
        let mut bytes = |min| {
            let count = min + random.below(3);
            Vec::from_iter(
                (0..count).flat_map(|_| pieces[random.below(pieces.len() as u64) as usize]).copied(),
            )
        };
        let prefix = bytes(0);
        let keys = [0, lease].map(|lease| kv(&[prefix.clone(), bytes(1)].concat(), &bytes(0), lease));
        let text = written(&prefix, &keys);
        assert_eq!(read(&text), Ok(keys.to_vec()), "seed {seed}: {text}");
        assert_eq!(Reader::new(text.as_bytes()).unwrap().prefix(), prefix, "seed {seed}");
        assert_eq!(text.matches(is_invisible).count(), 5, "seed {seed}: only the line feeds");
    }
}

#[test]
fn every_truncation_is_rejected() {
    for len in 0..CLEAN.len() - 1 {
        let error = read(&CLEAN.as_bytes()[..len]).unwrap_err();
        assert!(len < header(b"/app/").len() || error.problem == Problem::Truncated, "{len}: {error}");
    }
}

#[test]
fn what_editors_change_does_not_change_the_keys() {
    for edited in [
        CLEAN.replace('\n', "\r\n"),
        format!("\u{feff}{CLEAN}"),
        format!("\n# title\n{CLEAN}\n \n# note"),
        CLEAN.trim_end().to_owned(),
        CLEAN.replace('\n', " \t\n\n  "),
        CLEAN.replace("empty = \"\"", "empty\t=").replace("\" = \"", "\"=\""),
    ] {
        assert_eq!(read(&edited), Ok(clean_keys()), "{edited}");
    }
}

#[test]
fn a_bad_line_is_named_with_its_cause() {
    let outside = Problem::OutsidePrefix { key: r#""/apple""#.into(), prefix: r#""/app/""#.into() };
    for (line, problem) in [
        (&b"/app/a=1"[..], Problem::NoValue),
        (b"/app/a b = 1", Problem::NoValue),
        (b"<<<<<<< HEAD", Problem::NoValue),
        (b"/apple = 1", outside),
        (b"\"\" = 1", Problem::EmptyKey),
        (b"/app/a lease=soon = 1", Problem::Lease),
        (b"/app/a = \"first", Problem::Quotes),
        (b"/app/a = \"C:\\dir\"", Problem::Quotes),
        (b"/app/a = \"a\"b\"", Problem::AfterQuotes),
        (b"/app/a = 1 # why", Problem::NeedsQuotes),
        (b"/app/a = '1'", Problem::NeedsQuotes),
        (b"/app/a\xc2\xa0= 1", Problem::NeedsQuotes),
        (b"/app/a = caf\xe9", Problem::NotUtf8),
        (b"/app/a = 1\r/app/b = 2", Problem::CarriageReturn),
        (b"# note\r/app/b = 2", Problem::CarriageReturn),
        (b"@prefix /", Problem::Directive),
    ] {
        let text = [header(b"/app/").as_bytes(), line, b"\n@end\n"].concat();
        assert_eq!(read(text), Err(Error { line: 3, problem }), "{}", line.escape_ascii());
    }
    for (text, line, problem) in [
        (&b""[..], 1, Problem::Empty),
        (b"/app/a = 1\n", 1, Problem::NotAnExport),
        (b"\x1f\x8b\x08\n", 1, Problem::NotAnExport),
        (b"\xff\xfe@\0e\0", 1, Problem::Utf16),
        (b"@etcd-export 2\n", 1, Problem::Version),
        (b"@etcd-export 1\r@prefix a\r@end\r", 1, Problem::CarriageReturn),
        (b"@etcd-export 1\n@prefix\n@end\n", 2, Problem::NoPrefix),
        (b"@etcd-export 1\n@prefix a\n@end\n\na = 1\n", 5, Problem::AfterEnd),
    ] {
        assert_eq!(read(text), Err(Error { line, problem }), "{}", text.escape_ascii());
    }
}
