//! Parses JSON of any depth into a flat list of tokens.

/// Valid JSON.
#[derive(Debug)]
pub struct Document<'a> {
    text: &'a [u8],
    at: usize,
    tokens: Vec<Token>,
}

/// A value or a field name.
#[derive(Debug)]
struct Token {
    /// Its offset in the text.
    start: usize,
    /// The first token that is not inside it.
    next: usize,
}

impl<'a> Document<'a> {
    /// Parses `text`, which must be one value.
    ///
    /// # Errors
    /// Go's message for the syntax error.
    pub fn parse(text: &'a [u8]) -> Result<Self, String> {
        let mut document = Self::parse_first(text)?;
        match document.skip_space() {
            None => Ok(document),
            Some(_) => Err(document.unexpected("after top-level value")),
        }
    }

    /// Parses the first value of `text`, and ignores the rest.
    ///
    /// # Errors
    /// Go's message for the syntax error.
    pub(crate) fn parse_first(text: &'a [u8]) -> Result<Self, String> {
        let mut document = Self { text, at: 0, tokens: Vec::new() };
        let mut open = Vec::new();
        document.token(&mut open)?;
        while let Some(&parent) = open.last() {
            let is_object = text[document.tokens[parent].start] == b'{';
            document.skip_space();
            if document.accept(if is_object { b"}" } else { b"]" }) {
                document.tokens[parent].next = document.tokens.len();
                open.pop();
                continue;
            }
            if document.tokens.len() > parent + 1 {
                document.require(
                    b",",
                    if is_object { "after object key:value pair" } else { "after array element" },
                )?;
            }
            if is_object {
                if document.skip_space() != Some(b'"') {
                    return Err(document.unexpected("looking for beginning of object key string"));
                }
                document.token(&mut open)?;
                document.skip_space();
                document.require(b":", "after object key")?;
            }
            document.token(&mut open)?;
        }
        Ok(document)
    }

    /// The outermost value.
    pub fn root(&self) -> Value<'_> {
        Value { document: self, token: 0 }
    }

    fn token(&mut self, open: &mut Vec<usize>) -> Result<(), String> {
        let first = self.skip_space();
        self.tokens.push(Token { start: self.at, next: self.tokens.len() + 1 });
        match first {
            Some(b'{' | b'[') => {
                self.at += 1;
                open.push(self.tokens.len() - 1);
                Ok(())
            }
            Some(b'"') => self.string(),
            Some(b'-' | b'0'..=b'9') => self.number(),
            Some(b't') => self.literal("true"),
            Some(b'f') => self.literal("false"),
            Some(b'n') => self.literal("null"),
            _ => Err(self.unexpected("looking for beginning of value")),
        }
    }

    fn string(&mut self) -> Result<(), String> {
        self.at += 1;
        loop {
            let rest = self.text[self.at..].iter();
            self.at += rest.take_while(|byte| !matches!(byte, b'"' | b'\\' | ..b' ')).count();
            if !self.accept(b"\\") {
                return self.require(b"\"", "in string literal");
            }
            if self.accept(b"u") {
                for _ in 0..4 {
                    self.require(b"0123456789abcdefABCDEF", "in \\u hexadecimal character escape")?;
                }
            } else {
                self.require(b"\"\\/bfnrt", "in string escape code")?;
            }
        }
    }

    fn number(&mut self) -> Result<(), String> {
        self.accept(b"-");
        if !self.accept(b"0") {
            self.digits("in numeric literal")?;
        }
        if self.accept(b".") {
            self.digits("after decimal point in numeric literal")?;
        }
        if self.accept(b"eE") {
            self.accept(b"+-");
            self.digits("in exponent of numeric literal")?;
        }
        Ok(())
    }

    fn digits(&mut self, context: &str) -> Result<(), String> {
        self.require(b"0123456789", context)?;
        while self.accept(b"0123456789") {}
        Ok(())
    }

    fn literal(&mut self, word: &str) -> Result<(), String> {
        match word.bytes().find(|byte| !self.accept(&[*byte])) {
            None => Ok(()),
            Some(byte) => {
                Err(self.unexpected(&format!("in literal {word} (expecting '{}')", char::from(byte))))
            }
        }
    }

    fn skip_space(&mut self) -> Option<u8> {
        while self.accept(b" \t\r\n") {}
        self.text.get(self.at).copied()
    }

    fn accept(&mut self, any_of: &[u8]) -> bool {
        let is_found = self.text.get(self.at).is_some_and(|byte| any_of.contains(byte));
        self.at += usize::from(is_found);
        is_found
    }

    fn require(&mut self, any_of: &[u8], context: &str) -> Result<(), String> {
        if self.accept(any_of) { Ok(()) } else { Err(self.unexpected(context)) }
    }

    fn unexpected(&self, context: &str) -> String {
        let character = match self.text.get(self.at) {
            None => return "unexpected end of JSON input".to_owned(),
            Some(b'"') => "\"".to_owned(),
            Some(b'\'') => "\\'".to_owned(),
            Some(byte) => stdx::gostd::quote(char::from(*byte).to_string().as_bytes()).replace('"', ""),
        };
        format!("invalid character '{character}' {context}")
    }
}

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the types of JSON")]
pub enum Kind {
    Null,
    Bool,
    Number,
    String,
    Array,
    Object,
}

/// A value in a [`Document`].
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    document: &'a Document<'a>,
    token: usize,
}

impl<'a> Value<'a> {
    /// The text from the start of this value.
    fn rest(self) -> &'a [u8] {
        &self.document.text[self.document.tokens[self.token].start..]
    }

    /// Its type.
    pub fn kind(self) -> Kind {
        match self.rest()[0] {
            b'n' => Kind::Null,
            b't' | b'f' => Kind::Bool,
            b'"' => Kind::String,
            b'[' => Kind::Array,
            b'{' => Kind::Object,
            _ => Kind::Number,
        }
    }

    /// The elements of an array; for an object, its names and values in turn.
    pub(crate) fn elements(self) -> impl Iterator<Item = Self> {
        let tokens = &self.document.tokens;
        std::iter::successors(Some(self.token + 1), |token| Some(tokens.get(*token)?.next))
            .take_while(move |token| *token < tokens[self.token].next)
            .map(move |token| Self { token, ..self })
    }

    /// The names and values of an object.
    pub fn fields(self) -> impl Iterator<Item = (Vec<u8>, Self)> {
        let mut elements = self.elements().take_while(move |_| self.kind() == Kind::Object);
        std::iter::from_fn(move || Some((elements.next()?.bytes()?, elements.next()?)))
    }

    /// The last field called `name` in upper or lower case, unless it is `null`.
    pub fn field(self, name: &str) -> Option<Self> {
        let (_, value) =
            self.fields().filter(|(other, _)| other.eq_ignore_ascii_case(name.as_bytes())).last()?;
        (value.kind() != Kind::Null).then_some(value)
    }

    /// Whether it is `true`.
    pub(crate) fn is_true(self) -> bool {
        self.rest()[0] == b't'
    }

    /// The number, if it is one that fits `T`.
    pub fn number<T: std::str::FromStr>(self) -> Option<T> {
        let digits = self.rest().split(|byte| !b"0123456789+-.eE".contains(byte)).next()?;
        str::from_utf8(digits).ok()?.parse().ok()
    }

    /// The string, with U+FFFD for each byte that is not UTF-8.
    pub fn text(self) -> Option<String> {
        let mut text = String::new();
        for chunk in self.bytes()?.utf8_chunks() {
            text.push_str(chunk.valid());
            text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
        }
        Some(text)
    }

    /// The string's bytes. The lone surrogates U+DC80 to U+DCFF stand for their low byte.
    pub fn bytes(self) -> Option<Vec<u8>> {
        let mut rest = self.rest().strip_prefix(b"\"")?;
        let mut out = Vec::new();
        loop {
            let plain = rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
            out.extend_from_slice(rest.split_off(..plain)?);
            if rest[0] == b'"' {
                return Some(out);
            }
            if rest[1] != b'u' {
                let letter = rest.split_off(..2)?[1];
                out.push(
                    b"bfnrt"
                        .iter()
                        .position(|known| *known == letter)
                        .map_or(letter, |at| b"\x08\x0c\n\r\t"[at]),
                );
                continue;
            }
            let units = std::iter::from_fn(|| {
                let digits = rest.strip_prefix(b"\\u")?.get(..4)?;
                rest = &rest[6..];
                u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
            });
            for decoded in char::decode_utf16(units) {
                match decoded.map_err(|error| error.unpaired_surrogate().to_be_bytes()) {
                    Ok(character) => out.extend(character.encode_utf8(&mut [0; 4]).bytes()),
                    Err([0xdc, byte @ 0x80..=0xff]) => out.push(byte),
                    Err(_) => out.extend("\u{fffd}".bytes()),
                }
            }
        }
    }
}
