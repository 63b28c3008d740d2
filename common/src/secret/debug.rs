//! `Debug` for types with secrets, or with fields that cannot be printed.

/// Implements `Debug` with the name of a type and only the listed fields, so a new field stays hidden.
#[macro_export]
macro_rules! debug_fields {
    ($name:ident $(, $field:ident)*) => {
        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name))$(.field(stringify!($field), &self.$field))*.finish_non_exhaustive()
            }
        }
    };
}
