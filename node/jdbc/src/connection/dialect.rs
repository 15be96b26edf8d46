//! The kinds of database, and how a name is written in their statements.

/// A kind of database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Postgres,
    /// MySQL and MariaDB.
    MySql,
    Sqlite,
}

/// PostgreSQL silently cuts longer names, so that two of them could mean the same table.
const POSTGRES_NAME_BYTES_MAX: usize = 63;
const MYSQL_NAME_CHARS_MAX: usize = 64;

impl Dialect {
    /// Quotes one name exactly as it is spelled. Apply [`Settings::fold`](super::Settings::fold) first to a name that does
    /// not come from the database's catalog.
    pub(crate) fn quote(self, name: &str) -> String {
        match self {
            Self::Postgres | Self::Sqlite => format!("\"{}\"", name.replace('"', "\"\"")),
            Self::MySql => format!("`{}`", name.replace('`', "``")),
        }
    }

    /// Quotes a text, for a statement that cannot have parameters. A MySQL session must allow backslash escapes.
    pub(crate) fn literal(self, text: &str) -> String {
        let text = text.replace('\'', "''");
        match self {
            Self::Postgres => format!("E'{}'", text.replace('\\', "\\\\")),
            Self::MySql => format!("'{}'", text.replace('\\', "\\\\")),
            Self::Sqlite => format!("'{text}'"),
        }
    }

    /// Checks that the database can store a name unchanged.
    ///
    /// # Errors
    /// The reason, as a predicate of the name.
    pub(crate) fn check_name(self, name: &str) -> Result<(), &'static str> {
        match self {
            _ if name.is_empty() => Err("is empty"),
            _ if name.contains('\0') => Err("contains a NUL character"),
            Self::Postgres if name.len() > POSTGRES_NAME_BYTES_MAX => Err("is longer than 63 bytes"),
            Self::MySql if name.chars().count() > MYSQL_NAME_CHARS_MAX => Err("is longer than 64 characters"),
            Self::MySql if name.ends_with(|it: char| it.is_ascii_whitespace() || it == '\x0b') => {
                Err("ends with a space")
            }
            Self::MySql if name.chars().any(|it| it > '\u{ffff}') => Err("contains a character above U+FFFF"),
            _ => Ok(()),
        }
    }
}
