//! Types that are stored as the text from which they are parsed.

/// Implements `TryFrom<String>` with the type's `FromStr`, for `#[serde(try_from = "String")]`.
#[macro_export]
macro_rules! try_from_string {
    ($name:ident) => {
        impl TryFrom<String> for $name {
            type Error = <Self as std::str::FromStr>::Err;

            fn try_from(text: String) -> Result<Self, Self::Error> {
                text.parse()
            }
        }
    };
}
