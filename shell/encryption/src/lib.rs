//! Client-side encryption of an archive with age.
//!
//! Layer: shell, above `os`. Errors never quote a key: it may be a private one by mistake.
#![expect(deprecated, reason = "X25519 keys are what age-keygen makes by default")]

mod identity_file;

pub use identity_file::IdentityFile;

use age::{Decryptor, Encryptor, pq, x25519};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;
use vfs::archive_store::{Encrypting, Identities, Recipients};

/// Each recipient adds to the header of every object.
const RECIPIENTS_MAX: usize = 32;
const FILE_BYTES_MAX: u64 = 1 << 20;

struct PublicKeys {
    keys: Vec<Box<dyn age::Recipient + Send + Sync>>,
    fingerprint: u64,
}

impl std::fmt::Debug for PublicKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} age recipients", self.keys.len())
    }
}

/// Parses age public keys, separated by commas or white space. `None` if there are none.
///
/// # Errors
/// One is no public key, or they cannot be combined.
pub fn recipients(text: &str) -> Result<Option<Arc<dyn Recipients>>, String> {
    let words = text.split(|it: char| it == ',' || it.is_whitespace()).filter(|word| !word.is_empty());
    let mut words: Vec<_> = words.map(str::to_ascii_lowercase).collect();
    let parse =
        |(position, word): (usize, &String)| -> Result<Box<dyn age::Recipient + Send + Sync>, String> {
            if let Ok(key) = word.parse::<x25519::Recipient>() {
                Ok(Box::new(key))
            } else if let Ok(key) = word.parse::<pq::Recipient>() {
                Ok(Box::new(key))
            } else if word.starts_with("age-secret-key-") {
                Err("it has a private key, which members must not hold; give the public key that age-keygen -y prints".into())
            } else {
                Err(format!(
                    "key {} is not an age public key; give the age1... that age-keygen -y prints",
                    position + 1
                ))
            }
        };
    let keys = words.iter().enumerate().map(parse).collect::<Result<Vec<_>, _>>()?;
    if keys.len() > RECIPIENTS_MAX {
        return Err(format!("it has more than {RECIPIENTS_MAX} keys"));
    }
    if keys.is_empty() {
        return Ok(None);
    }
    words.sort_unstable();
    words.dedup();
    let keys = PublicKeys { keys, fingerprint: stdx::fnv::fnv1a_64(words.join(",").as_bytes()) };
    keys.encryptor()
        .map_err(|_| "post-quantum keys cannot be combined with others; give keys of one kind")?;
    Ok(Some(Arc::new(keys)))
}

impl PublicKeys {
    fn encryptor(&self) -> io::Result<Encryptor> {
        Encryptor::with_recipients(self.keys.iter().map(|key| &**key as &dyn age::Recipient))
            .map_err(io::Error::other)
    }
}

impl Recipients for PublicKeys {
    fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    fn encrypt<'a>(&self, output: Box<dyn Write + 'a>) -> io::Result<Box<dyn Encrypting + 'a>> {
        Ok(Box::new(Writer(self.encryptor()?.wrap_output(output)?)))
    }
}

struct Writer<'a>(age::stream::StreamWriter<Box<dyn Write + 'a>>);

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl Encrypting for Writer<'_> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.0.finish().map(drop)
    }
}

/// The private keys from age identity files.
#[derive(Default)]
pub struct PrivateKeys(Vec<Box<dyn age::Identity + Send + Sync>>);

impl PrivateKeys {
    /// Adds the keys in a file that `age-keygen` wrote, also after an editor has saved it.
    ///
    /// # Errors
    /// It cannot be read, or holds no private key.
    pub fn add_file(&mut self, path: &Path) -> Result<(), String> {
        let mut bytes = Vec::new();
        let read =
            std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
        let added = read.map_err(|error| os::words(&error).to_string()).and_then(|_| self.add(&bytes));
        added.map_err(|error| format!("{}: {error}", path.display()))
    }

    fn add(&mut self, bytes: &[u8]) -> Result<(), String> {
        if bytes.starts_with(b"age-encryption.org/") || bytes.starts_with(b"-----BEGIN AGE") {
            return Err(
                "it is protected by a passphrase; pass it decrypted, as in --identity <(age -d FILE)".into(),
            );
        }
        if bytes.contains(&0) {
            return Err("it is UTF-16 or binary; save it as UTF-8".into());
        }
        let (text, known) = (String::from_utf8_lossy(bytes), self.0.len());
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').split(['\n']).map(str::trim)) {
            if let Ok(key) = line.parse::<x25519::Identity>() {
                self.0.push(Box::new(key));
            } else if let Ok(key) = line.parse::<pq::Identity>() {
                self.0.push(Box::new(key));
            } else if line.starts_with("age1") {
                return Err(format!(
                    "line {number} is a public key; a restore needs the file with AGE-SECRET-KEY-..."
                ));
            } else if !line.is_empty() && !line.starts_with('#') {
                return Err(format!("line {number} is not an age private key (AGE-SECRET-KEY-...)"));
            }
        }
        if self.0.len() == known { Err("it holds no private key".into()) } else { Ok(()) }
    }
}

impl Identities for PrivateKeys {
    fn decrypt<'a>(&self, input: Box<dyn Read + 'a>) -> io::Result<Option<Box<dyn Read + 'a>>> {
        let keys = self.0.iter().map(|key| &**key as &dyn age::Identity);
        match Decryptor::new_buffered(io::BufReader::new(input)).and_then(|decryptor| decryptor.decrypt(keys))
        {
            Ok(reader) => Ok(Some(Box::new(reader))),
            Err(age::DecryptError::NoMatchingKeys) => Ok(None),
            Err(_) => Err(io::Error::other("its age header is invalid")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use age::secrecy::ExposeSecret;

    fn pair() -> (String, String) {
        let key = x25519::Identity::generate();
        (key.to_public().to_string(), key.to_string().expose_secret().to_owned())
    }

    #[test]
    fn each_recipient_decrypts_and_no_other_key_does() {
        let ([a, b, c], mut object) = ([pair(), pair(), pair()], Vec::new());
        let keys = recipients(&format!("{}, {}", a.0, b.0)).unwrap().unwrap();
        assert_eq!(
            keys.fingerprint(),
            recipients(&format!("{} {}", b.0, a.0)).unwrap().unwrap().fingerprint()
        );
        let mut writer = keys.encrypt(Box::new(&mut object)).unwrap();
        writer.write_all(b"secret").unwrap();
        writer.finish().unwrap();
        let read = [a, b, c].map(|(_, private)| {
            let mut keys = PrivateKeys::default();
            keys.add(format!("\u{feff}# created\r\n\r\n {private} \r\n").as_bytes()).unwrap();
            keys.decrypt(Box::new(&object[..])).unwrap().map(|reader| io::read_to_string(reader).unwrap())
        });
        assert_eq!(read, [Some("secret".into()), Some("secret".into()), None]);
    }

    #[test]
    fn a_key_of_the_wrong_kind_is_named_and_not_quoted() {
        let (public, private) = pair();
        let error = recipients(&private).unwrap_err();
        assert!(error.contains("private key") && !error.contains(&private[20..]), "{error}");
        assert!(recipients(&public[1..]).unwrap_err().contains("key 1 is not"));
        for (content, cause) in [
            (&*public, "public key"),
            ("# only", "no private key"),
            ("A\0G\0", "UTF-16"),
            (&private[..40], "line 1"),
        ] {
            let error = PrivateKeys::default().add(content.as_bytes()).unwrap_err();
            assert!(error.contains(cause) && !error.contains(&private[20..40]), "{error}");
        }
    }
}
