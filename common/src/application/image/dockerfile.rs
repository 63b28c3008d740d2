//! Splits a Dockerfile into instructions, words and here-documents, by the rules of Docker.

/// The quotes that Docker removes from most arguments.
pub const QUOTES: &[char] = &['"', '\''];

/// An instruction, which may span several lines.
#[derive(Debug, Default)]
pub struct Instruction {
    /// The line on which it begins.
    pub line: usize,
    /// The instruction's lines as they were written, without here-documents.
    pub original: String,
    /// `ONBUILD` and a space, or nothing.
    pub prefix: &'static str,
    /// The instruction's name in upper case; empty for the comments at the end of the file.
    pub name: String,
    /// The instruction's leading flags, such as `--from=build`.
    pub flags: Vec<String>,
    /// The text after the flags, joined into one line.
    pub arguments: String,
    /// The instruction's here-documents, in order.
    pub documents: Vec<HereDocument>,
}

/// The lines that follow an instruction, up to a delimiter.
#[derive(Debug)]
pub struct HereDocument {
    /// The word that announces it, such as `<<-"EOF"`.
    pub word: String,
}

/// All instructions, in order.
pub fn parse(file: &str) -> Vec<Instruction> {
    let has_backtick = file
        .lines()
        .take_while(|line| line.starts_with('#'))
        .any(|line| line.replace(' ', "").eq_ignore_ascii_case("#escape=`"));
    let escape = if has_backtick { '`' } else { '\\' };

    let mut lines = (1..).zip(file.split_inclusive('\n'));
    let mut instructions = Vec::new();
    let mut current = Instruction::default();
    let mut joined = String::new();
    while let Some((number, line)) = lines.next() {
        let is_comment = line.trim().is_empty() || line.trim_start().starts_with('#');
        if current.original.is_empty() {
            current.line = number;
            if is_comment {
                continue;
            }
        }
        current.original.push_str(line);
        if is_comment {
            continue;
        }

        let continued = line.trim_end().strip_suffix(escape);
        joined.push_str(continued.unwrap_or_else(|| line.trim_end()));
        if continued.is_some() {
            continue;
        }

        current.split(&std::mem::take(&mut joined));
        if ["RUN", "COPY", "ADD"].contains(&current.name.as_str()) {
            current.documents = words(&current.arguments).filter_map(|word| read_document(word, &mut lines)).collect();
        }
        instructions.push(std::mem::take(&mut current));
    }

    current.split(&joined);
    instructions.push(current);
    instructions
}

impl Instruction {
    fn split(&mut self, text: &str) {
        let (mut name, mut rest) = split_word(text);
        if name.eq_ignore_ascii_case("ONBUILD") {
            self.prefix = "ONBUILD ";
            (name, rest) = split_word(rest);
        }
        self.name = name.to_ascii_uppercase();

        while rest.starts_with("--") {
            let (flag, next) = split_word(rest);
            self.flags.push(flag.to_owned());
            rest = next;
        }
        rest.clone_into(&mut self.arguments);
    }
}

/// Takes the lines of the here-document that a word announces, if it announces one.
fn read_document<'a>(word: &str, lines: &mut (impl Iterator<Item = (usize, &'a str)> + Clone)) -> Option<HereDocument> {
    let AfterOperator { strips_tabs, rest: name } = after_operator(word)?;
    let delimiter = name.trim_start().replace(['"', '\'', '\\'], "");
    let is_spaced = name.starts_with(char::is_whitespace);
    if delimiter.is_empty() || delimiter.contains('<') {
        return None;
    }

    let mut ahead = lines.clone();
    let has_end = ahead.any(|(_, line)| {
        let line = line.trim_end_matches(['\r', '\n']);
        let line = line.trim_start_matches(|character| strips_tabs && character == '\t');
        line == delimiter
    });

    if is_spaced && !has_end {
        // This is a shift, as in `$((1 << 20))`.
        return None;
    }

    *lines = ahead;
    Some(HereDocument { word: word.to_owned() })
}

/// The part of a word that follows the operator of a here-document.
struct AfterOperator<'a> {
    /// True if the operator has a dash, as in `<<-`.
    strips_tabs: bool,
    rest: &'a str,
}

/// Reads a word that begins like `<<`, `<<-` or `3<<`.
fn after_operator(word: &str) -> Option<AfterOperator<'_>> {
    let rest = word.trim_start_matches(|character: char| character.is_ascii_digit()).strip_prefix("<<")?;
    let after_dash = rest.strip_prefix('-');
    Some(AfterOperator { strips_tabs: after_dash.is_some(), rest: after_dash.unwrap_or(rest) })
}

/// Splits a string into words, keeping their quotes and backslashes.
pub fn words(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (word, rest) = split_word(text);
        text = rest;
        (!word.is_empty()).then_some(word)
    })
}

/// The first word and the rest. `<< EOF` is one word.
pub fn split_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let name = after_operator(text).map_or(text, |after| after.rest.trim_start());

    let mut quote = None;
    let mut is_escaped = false;
    let end = name.find(|character: char| {
        match (character, quote) {
            _ if is_escaped => is_escaped = false,
            ('\\', None | Some('"')) => is_escaped = true,
            ('"' | '\'', None) => quote = Some(character),
            _ if quote == Some(character) => quote = None,
            _ => return quote.is_none() && character.is_whitespace(),
        }
        false
    });

    let rest_length = end.map_or(0, |end| name.len().saturating_sub(end));
    let (word, rest) = text.split_at(text.len().saturating_sub(rest_length));
    (word, rest.trim_start())
}

/// Translates Docker's backslashes and `quotes` to the syntax of `interpolate`.
pub fn template(text: &str, quotes: &[char]) -> String {
    let mut template = String::new();
    let mut quote = None;
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        let is_quote = quotes.contains(&character) && quote.is_none_or(|open| open == character);
        let can_be_escaped = |next: &char| match quote {
            None => true,
            Some('"') => "\"$\\".contains(*next),
            Some(_) => false,
        };
        let escaped = characters.next_if(|next| character == '\\' && can_be_escaped(next));

        let is_syntax = is_quote || escaped.is_some();
        if is_syntax && template.ends_with(|last: char| last.is_alphanumeric() || last == '_') {
            // This reference is always empty. It ends the name of a variable, as in `"$NAME"s`.
            template.push_str("${_:+}");
        }

        match escaped.unwrap_or(character) {
            _ if is_quote => quote = quote.xor(Some(character)),
            '$' if escaped.is_some() || quote == Some('\'') => template.push_str("$$"),
            other => template.push(other),
        }
    }
    template
}
