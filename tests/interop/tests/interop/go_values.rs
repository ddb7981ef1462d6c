//! Flag values and configuration files, parsed by oxetcd and by the Go program `values`.

use interop::{Programs, Scratch};
use serde_json::{Value, json};
use stdx::gostd;
use stdx::{hex, prng::Prng};

/// Go's result for each input, as `{"Ok": value}` or `{"Err": text}`.
fn oracle(programs: &Programs, parser: &str, inputs: &[Vec<u8>]) -> Vec<Value> {
    let scratch = Scratch::new(&format!("values-{parser}"));
    let file = scratch.path().join("cases");
    let lines: String = inputs.iter().map(|input| format!("{parser} {}\n", hex::encode(input))).collect();
    std::fs::write(&file, lines).expect("a scratch file");
    let output = programs.run("values", &[&file.to_string_lossy()]).expect_success();
    assert_eq!(output.lines().count(), inputs.len());
    output.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Random sequences of up to five of `pieces`, which `;` separates.
fn sequences(pieces: &str, count: usize) -> Vec<String> {
    let (pieces, mut random): (Vec<_>, _) = (pieces.split(';').collect(), Prng::new(1));
    let mut pick = |bound: usize| random.below(bound as u64) as usize;
    (0..count).map(|_| (0..pick(6)).map(|_| pieces[pick(pieces.len())]).collect()).collect()
}

const NUMBERS: &str =
    "0;0;1;7;9;_;-;+;0x;0X;0b;0o;f;e;.; ;é;9223372036854775807;9223372036854775808;18446744073709551615";
const DURATIONS: &str = "0;1;1;.;.3333333333333333333333;0.000000000007;2562047;9223372036854775808;h;h;m;s;ms;us;µs;μs;ns;-;+;\t;\"";
const ESCAPES: &str =
    "\\;\\;x;u;U;00;41;7;d8;e9;n;a;';\";\n;\r;\0;\x7f;é;\u{a0};\u{301};\u{200b};\u{feff};😀;%";

#[test]
fn values_and_error_texts_equal_gos() {
    let Some(programs) = Programs::find(&["values"]) else { return };
    let compare = |parser, pieces, ours: fn(&str) -> Value| {
        let texts = sequences(pieces, 10_000);
        let inputs: Vec<_> = texts.iter().cloned().map(String::into_bytes).collect();
        for (text, theirs) in texts.iter().zip(oracle(&programs, parser, &inputs)) {
            assert_eq!(ours(text), theirs, "{parser} {text:?}");
        }
    };
    compare("int", NUMBERS, |text| json!(gostd::parse_int(text, 0)));
    compare("uint", NUMBERS, |text| json!(gostd::parse_uint(text, 0)));
    compare("hex", NUMBERS, |text| json!(gostd::parse_int(text, 16)));
    compare("bool", "0;1;t;T;f;F;rue;RUE;alse;ALSE;yes", |text| json!(gostd::parse_bool(text)));
    compare("duration", DURATIONS, |text| {
        json!(gostd::GoDuration::parse(text).map(|it| (it.0, it.to_string())))
    });
    compare("csv", "a;,;\";\";\"\"; ;\n;\r", |text| json!(gostd::parse_csv_record(text)));
    compare("quote", ESCAPES, |text| json!({"Ok": gostd::quote(text.as_bytes())}));
    compare(
        "unescape",
        ESCAPES,
        |text| json!({"Ok": gostd::path_unescape(text.as_bytes()).map(|it| hex::encode(&it))}),
    );
    compare("unquote", ESCAPES, |text| match gostd::unquote_prefix(&format!("\"{text}\"")) {
        Some((plain, "")) => json!({"Ok": hex::encode(&plain)}),
        _ => json!({"Err": "invalid syntax"}),
    });
}

/// Go accepts each of these.
const FILES: &[&str] = &[
    "",
    "# only a comment",
    "%YAML 1.1\n---\nname: é😀\n...\n",
    "name: a\n---\nname: b\n",
    "name: \"a\"# comment\n---",
    "name:\t'a,\nb'\t# comment",
    "name: \"a\\\n  b\"",
    "name: |\n  a\n  b",
    "name: >+\n  a\n  b\n\n",
    "name: 1234e567\nmax-wals: 010\nquota-backend-bytes: 8e9\npre-vote: Off\ncorrupt-check-time: 1_000",
    "name: 2001-12-14\nmax-wals: 08\nquota-backend-bytes: 8.589934592e+09",
    "name: !!binary YQ==\nmax-wals: !!int '7'\npre-vote: !!bool 'n'",
    "name: !<tag:yaml.org,2002:str> 1",
    "name: é\npeer-transport-security: {cert-file:, key-file:}",
    "name: pass!word,1",
    "name: a\nname: b\nNAME: c\nMax-Wals: 1\nmax-wals: ~\n1: x\ntrue: y",
    "x: &x {name: x, max-wals: 1}\nz: &z {name: z, pre-vote: no}\nname: a\n<<: [*x, *z]\nmax-wals: 2",
    "peer-transport-security:\n  allowed-cn: [\na, b:1,\n]",
    "{\n\t\"name\":\"a\",\n\t\"max-wals\":3,\n}",
];

fn configuration(file: &[u8]) -> Value {
    match config::parse(&["--config-file=f".to_owned()], &[], &|_| config::decode_file(file)) {
        Ok((config::Action::Run(config), _)) => {
            let all = &config.settings;
            let (quota, check) = (all.int("quota-backend-bytes"), all.duration("corrupt-check-time").0);
            let names = all.list("peer-cert-allowed-cn");
            json!({"Ok": [config.name, config.max_wals, quota, all.bool("pre-vote"), check, names]})
        }
        other => json!({"Err": format!("{:?}", other.err().map(|failure| failure.notices))}),
    }
}

#[test]
fn a_file_that_go_accepts_has_the_same_values() {
    let Some(programs) = Programs::find(&["values"]) else { return };
    let mut files = Vec::new();
    for text in FILES.iter().flat_map(|text| ["\n", "\r\n", "\r"].map(|end| text.replace('\n', end))) {
        let marked = format!("\u{feff}{text}");
        files.extend(
            [u16::to_le_bytes, u16::to_be_bytes].map(|unit| marked.encode_utf16().flat_map(unit).collect()),
        );
        files.extend([text, marked].map(String::into_bytes));
    }
    let valid = files.len();
    let syntax =
        "a;a;1; ; ;\t;\n;\n  ;: ;:;- ;#;';\";\\;|;>-;[;];{;};,;&a ;*a;!!str ;! ;~;yes;tRue;NULL;---;...;%;?";
    for (template, pieces) in [
        ("name: $", NUMBERS),
        ("quota-backend-bytes: $", NUMBERS),
        ("name: $", syntax),
        ("peer-transport-security: {allowed-cn: [$]}", syntax),
        ("name: |\n  b$", syntax),
    ] {
        files.extend(sequences(pieces, 500).iter().map(|text| template.replace('$', text).into_bytes()));
    }
    let mut differences = Vec::new();
    for (position, (file, theirs)) in files.iter().zip(oracle(&programs, "config", &files)).enumerate() {
        let ours = configuration(file);
        if ours != theirs && (position < valid || theirs.get("Ok").is_some()) {
            differences.push(format!("{}: {ours}, but Go: {theirs}", gostd::quote(file)));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
