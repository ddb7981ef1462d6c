//! The one rule that masks secrets in the messages, logs and debug pages of all programs.
//!
//! [`text`] finds secrets by their form, and everything that goes to stderr or the server log passes through it. A password
//! has no form, so code that shows a flag, a variable or a user name also calls the function for that place.

mod forms;

use std::borrow::Cow;

/// What is shown in place of a secret.
pub const MASK: &str = "***";

/// Masks passwords and signatures in URLs, `password=VALUE`, private keys of age and in PEM, and JWTs.
pub fn text(text: &str) -> Cow<'_, str> {
    let secrets = forms::find(text);
    if secrets.is_empty() {
        return text.into();
    }
    let (mut shown, mut end) = (String::new(), 0);
    for secret in secrets {
        if secret.start > end {
            shown.extend([&text[end..secret.start], MASK]);
        }
        end = end.max(secret.end);
    }
    (shown + &text[end..]).into()
}

/// Masks what follows the first colon of a user name, which may be all of `NAME:PASSWORD`.
pub fn user(name: &str) -> Cow<'_, str> {
    match name.split_once(':') {
        Some((name, password)) if !password.is_empty() => format!("{}:{MASK}", text(name)).into(),
        _ => text(name),
    }
}

/// Masks the value of the flag or HTTP header `name`. An empty value stays empty.
pub fn value<'a>(name: &str, value: &'a str) -> Cow<'a, str> {
    match FlagContent::of(name) {
        _ if value.is_empty() => value.into(),
        Some(FlagContent::Secret) => MASK.into(),
        Some(FlagContent::PasswordFile) => secret_file(value),
        Some(FlagContent::TokenOptions) => {
            Vec::from_iter(value.split(',').map(token_option)).join(",").into()
        }
        Some(FlagContent::User) => user(value),
        Some(FlagContent::Address) if !value.contains("://") => match value.rsplit_once('@') {
            Some((credentials, host)) => format!("{}@{host}", user(credentials)).into(),
            None => text(value),
        },
        _ => text(value),
    }
}

/// Masks the path of a file that holds a secret, unless it begins with `/` or `.`: it may be the secret itself.
pub fn secret_file(path: &str) -> Cow<'_, str> {
    if path.starts_with(['/', '.']) { text(path) } else { MASK.into() }
}

/// Masks one option of `--auth-token`. An unknown one may hold the secret of an HMAC.
pub fn token_option(option: &str) -> Cow<'_, str> {
    match option.split_once('=') {
        Some(("sign-method" | "ttl" | "pub-key", _)) => text(option),
        Some(("priv-key", path)) => format!("priv-key={}", secret_file(path)).into(),
        None if matches!(option, "" | "jwt" | "simple") => option.into(),
        _ => MASK.into(),
    }
}

/// Masks the value of a variable that no flag reads. It can hold anything, as `ETCD_ROOT_PASSWORD` of Bitnami's image does.
pub fn unknown_value(value: &str) -> &str {
    if matches!(value, "" | "0" | "1" | "true" | "false") { value } else { MASK }
}

/// Masks the value that wrong quoting or a wrong separator has left in the name of an unknown flag: `'--password secret'`.
pub fn unknown_flag(name: &str) -> Cow<'_, str> {
    name.find([' ', ':']).map_or_else(|| name.into(), |end| format!("{}{MASK}", &name[..=end]).into())
}

/// Masks a `word` that has no place among `words`. After a flag for credentials it may be the password: `--user root secret`.
pub fn stray_word(word: &str, words: impl IntoIterator<Item = impl AsRef<str>>) -> Cow<'_, str> {
    let before = words.into_iter().take_while(|it| it.as_ref() != word);
    let flag = before.filter(|it| it.as_ref().starts_with('-')).last();
    let name = flag.as_ref().and_then(|flag| flag.as_ref().trim_start_matches('-').split('=').next());
    match name.and_then(FlagContent::of) {
        Some(FlagContent::Secret | FlagContent::User) => unknown_value(word).into(),
        _ => argument(word),
    }
}

/// Masks one word of a command line, which may be `--flag=value`.
pub fn argument(word: &str) -> Cow<'_, str> {
    match word.split_once('=').filter(|(flag, _)| takes_secret(flag.trim_start_matches('-'))) {
        Some((flag, given)) => format!("{flag}={}", value(flag.trim_start_matches('-'), given)).into(),
        None => text(word),
    }
}

/// Masks a command line.
pub fn arguments(words: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
    // The flag that takes the next word as its value.
    let mut open = None::<String>;
    let mut mask = |word: &str| {
        if let Some(flag) = open.take() {
            return value(&flag, word).into_owned();
        }
        let flag = word.strip_prefix('-').map(|flag| flag.trim_start_matches('-'));
        open = flag.filter(|flag| !flag.contains('=') && takes_secret(flag)).map(str::to_owned);
        argument(word).into_owned()
    };
    words.into_iter().map(|word| mask(word.as_ref())).collect()
}

/// Whether [`value`] masks more of the flag `name` than [`text`] would. No such flag is a boolean.
pub fn takes_secret(name: &str) -> bool {
    FlagContent::of(name).is_some()
}

/// What a flag may hold.
enum FlagContent {
    Secret,
    /// A path, or by mistake the password.
    PasswordFile,
    TokenOptions,
    User,
    /// A URL whose scheme is optional.
    Address,
}

impl FlagContent {
    fn of(name: &str) -> Option<Self> {
        match name {
            "no-password" => None,
            "auth-token" => Some(Self::TokenOptions),
            "auth-jwt-token" | "discovery-auth-token" | "authorization" | "token" => Some(Self::Secret),
            // A mistaken value may hold the credentials of a cloud in any form.
            "backup-url" | "backup-recipients" | "initial-restore-url" | "standby-url" => Some(Self::Secret),
            "discovery-proxy" | "endpoints" => Some(Self::Address),
            _ if name.ends_with("password") => Some(Self::Secret),
            _ if name.ends_with("password-file") => Some(Self::PasswordFile),
            _ if name == "user" || name.ends_with("-user") => Some(Self::User),
            _ => None,
        }
    }
}

/// Runs `parse` on a `text` with URLs.
///
/// # Errors
/// That of `parse` for the masked text. An error quotes parts of its input, such as a password that was taken for a port.
pub fn without_password_in_error<T>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T, String> {
    parse(text).map_err(|_| {
        let masked = self::text(text);
        let of_password = || {
            format!(
                "parse {}: invalid character in the password; percent-encode it",
                crate::gostd::arg::quote(&masked)
            )
        };
        parse(&masked).err().unwrap_or_else(of_password)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_found_by_their_form() {
        let body = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEH";
        let passwords = ["pw", "p/w", "12/w", "p:@é#?", "p,w", "p w", "!p w", "p\"w", "p://w"];
        for (shown, secrets) in [
            ("a=http://h:1,b=http://u:***@h:2,c=https://:***@[::1]:3/x", &passwords[..]),
            ("{\"url\":\"s3://me@corp:***@bucket/a\",\"by\":\"a@b\"}", &passwords),
            ("dial u:***@h:1 and \"u:***@[::1]:2\"", &passwords[..5]),
            ("GET https://b/c?region=x&X-Amz-Signature=***&sig=***#f failed", &["a%2Fb", "a/b+c="]),
            ("s3://b?secret_access_key=*** and --password=***", &["pw"]),
            ("lookup est-user=root:*** failed", &["pw", "p:w"]),
            ("open AGE-SECRET-KEY-***: age-secret-key-***", &["1QQPW", "PQ-1QQPW"]),
            (
                "-----BEGIN EC PRIVATE KEY-----***-----END EC PRIVATE KEY-----: x",
                &[&format!("\n{body}\nAA==\n")],
            ),
            ("\"-----BEGIN PRIVATE KEY-----***\": x", &[&format!("\\n{body}")]),
            ("open LS0tLS1CRUdJTi***: x", &[body]),
            ("Bearer eyJ***", &["hbGc.eyJ1c2Vy.c2ln-_"]),
        ] {
            for secret in secrets {
                assert_eq!(text(&shown.replace(MASK, secret)), shown, "{secret}");
            }
            assert_eq!(text(shown), shown);
        }
    }

    #[test]
    fn other_text_stays() {
        for plain in [
            "user:alice@example.com: denied",
            "unix://@a:1 unix:@a:1 unix:///run/a:b@c",
            "http://u@h:1,http://v@h:2",
            "http://[::1]:1/a@b",
            "http://h:1 for a@b, http://h: refused for a@b",
            "abfs://container@account.dfs.core.windows.net",
            "s3://b?region=x&sse-kms-key-id=k&endpoint=http://h:1",
            "secrets=http://h:1 --no-password=true --user=root db-user=http://h:1",
            "expected AGE-SECRET-KEY-... or -----BEGIN PRIVATE KEY----- in the file",
            "eyJhIjoxfQ== @://",
        ] {
            assert_eq!(text(plain), plain);
        }
    }

    #[test]
    fn a_command_line_is_masked_by_its_flags() {
        let shown = "etcd --discovery-password=*** -discovery-password *** --name=d --discovery-user=u:*** --pre-vote \
                     --discovery-user u:*** --discovery-user u --discovery http://u:***@h/t --no-password --password *** \
                     --root-password-file *** --password-file=/run/p --dest-password= --standby-url ***";
        assert_eq!(arguments(shown.replace(MASK, "-b=c").split(' ')).join(" "), shown);
    }

    #[test]
    fn overlapping_secrets_in_long_text_are_masked() {
        let all = "é://é:é@é:1?key=é\\\"é password=é PRIVATE KEY-----éAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\\\", eyJa.a.a".repeat(30);
        for (start, _) in all.char_indices().take(100) {
            assert!(!text(&all[start..]).contains("password=é"));
        }
    }
}
