//! Reads other YAML files of ours into their types, with the same parser and the same kind of faults as manifests.

use std::fmt::Display;

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{self, DeserializeOwned, IntoDeserializer, Visitor};

use super::excerpt::excerpt;
use super::fault::Faults;
use super::path::Path;
use super::tree::{Content, Node, Position, Scalar};
use super::{Fault, nearest, yaml};

/// A document may have this many times the values of a manifest, because it describes a whole workspace.
const SIZE_FACTOR: usize = 16;

/// Reads a document.
///
/// # Errors
/// The faults of its syntax, or else the first value that does not fit the type.
pub fn read_document<T: DeserializeOwned>(text: &str) -> Result<T, Vec<Fault>> {
    let mut faults = Faults::default();
    let root = yaml::build_larger(text, SIZE_FACTOR, &mut faults);
    let document = root.map(|root| T::deserialize(Reader::of(&root, Path::root())));

    if faults.is_empty() {
        match document {
            Some(Ok(document)) => return Ok(document),
            Some(Err(Mismatch { place, message })) => {
                let (position, path) = place.unwrap_or((Position::START, Path::root()));
                faults.push(position, &path, message);
            }
            None => faults.push(Position::START, &Path::root(), "it is empty"),
        }
    }

    Err(faults.into_result().err().unwrap_or_default())
}

/// A value that does not fit its type.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Mismatch {
    place: Option<(Position, Path)>,
    message: String,
}

impl de::Error for Mismatch {
    fn custom<T: Display>(message: T) -> Self {
        Self { place: None, message: message.to_string() }
    }

    fn invalid_value(_: de::Unexpected<'_>, _: &dyn de::Expected) -> Self {
        Self::custom("this value is out of range")
    }

    fn unknown_field(name: &str, allowed: &'static [&'static str]) -> Self {
        let hint = match nearest(name, allowed.iter().copied()) {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => format!("expected one of {}", allowed.join(", ")),
        };
        Self::custom(format_args!("{} is not known here; {hint}", excerpt(name)))
    }

    fn unknown_variant(name: &str, allowed: &'static [&'static str]) -> Self {
        Self::unknown_field(name, allowed)
    }

    fn missing_field(key: &'static str) -> Self {
        Self::custom(format_args!("`{key}` is missing"))
    }
}

/// A value or a key of the document.
struct Reader<'a> {
    /// The value's content. `None` means that this is a key.
    content: Option<&'a Content>,
    scalar: Option<Scalar>,
    position: Position,
    path: Path,
}

impl<'a> Reader<'a> {
    fn of(node: &'a Node, path: Path) -> Self {
        Self { content: Some(&node.content), scalar: node.scalar().cloned(), position: node.position, path }
    }

    fn is_null(&self) -> bool {
        self.scalar.as_ref().is_some_and(Scalar::is_null)
    }

    /// Visits a converted value. If `value` is none, the conversion failed, and the error says what was `expected`.
    fn visit<T, R>(
        &self,
        value: Option<T>,
        expected: impl Display,
        visit: impl FnOnce(T) -> Result<R, Mismatch>,
    ) -> Result<R, Mismatch> {
        let result: Result<R, Mismatch> = match value {
            Some(value) => visit(value),
            None => Err(de::Error::custom(format_args!("expected {expected}"))),
        };

        result.map_err(|mut mismatch| {
            mismatch.place.get_or_insert_with(|| (self.position, self.path.clone()));
            mismatch
        })
    }

    fn text(&self) -> Option<String> {
        let scalar = self.scalar.as_ref().filter(|scalar| !scalar.is_null())?;
        Some(scalar.text.clone())
    }
}

impl IntoDeserializer<'_, Mismatch> for Reader<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Defines methods of a deserializer that only call the method `$target`.
macro_rules! same_as {
    ($target:ident: $($method:ident($($unused:ty),*))+) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $unused,)* visitor: V) -> Result<V::Value, Mismatch> {
            self.$target(visitor)
        }
    )+};
}

impl<'de> de::Deserializer<'de> for Reader<'_> {
    type Error = Mismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let expected = "a text; write \"\" for an empty one";
        self.visit(self.text(), expected, |text| visitor.visit_string(text))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let value = self.scalar.as_ref().and_then(Scalar::boolean);
        self.visit(value, "true or false", |value| visitor.visit_bool(value))
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let number = self.text().and_then(|text| text.parse().ok());
        self.visit(number, "a whole number", |number| visitor.visit_u64(number))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let items = match self.content {
            Some(Content::List(items)) => Some(&items[..]),
            Some(_) | None => self.is_null().then_some(&[][..]),
        };
        self.visit(items, "a list", |items| {
            let readers = items.iter().enumerate().map(|(index, item)| Reader::of(item, self.path.index(index)));
            visitor.visit_seq(SeqDeserializer::new(readers))
        })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        let entries = match self.content {
            Some(Content::Map(entries)) => Some(&entries[..]),
            Some(_) | None => self.is_null().then_some(&[][..]),
        };

        self.visit(entries, "a mapping", |entries| {
            let readers = entries.iter().map(|entry| {
                let path = self.path.key(&entry.key);
                let key = Reader {
                    content: None,
                    scalar: Some(Scalar { text: entry.key.clone(), plain: false }),
                    position: entry.position,
                    path: path.clone(),
                };
                (key, Reader::of(&entry.value, path))
            });
            visitor.visit_map(MapDeserializer::new(readers))
        })
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        words: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let expected = format!("one of {}", words.join(", "));
        self.visit(self.text(), expected, |word| visitor.visit_enum(word.into_deserializer()))
    }

    same_as!(deserialize_u64: deserialize_u8() deserialize_u16() deserialize_u32());
    same_as!(deserialize_map: deserialize_struct(&'static str, &'static [&'static str]));
    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 f32 f64 char str string bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}
