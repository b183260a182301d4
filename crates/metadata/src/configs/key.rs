//! Typed constants for configuration keys, and the macro that declares them.

use std::{fmt, marker::PhantomData};

use super::def::{BrokerSynonym, ConfigDef, ConfigType, UpdateMode, ValidValues};

/// `Long.MAX_VALUE`: Kafka's way of writing "never".
pub(super) const NEVER: &str = "9223372036854775807";

/// A configuration key whose value is read as a `T`. `SCOPE` keeps the keys of nodes, topics and groups apart.
#[derive(Debug)]
pub struct Key<T, const SCOPE: char> {
    /// The key's name, as users write it.
    pub name: &'static str,
    pub(super) def: &'static ConfigDef,
    /// The synonyms of a key that inherits from this one.
    pub(super) as_synonyms: &'static [BrokerSynonym],
    pub(super) value: PhantomData<fn() -> T>,
}

/// A key of brokers and controllers.
pub type NodeKey<T> = Key<T, 'n'>;
/// A key of topics.
pub type TopicKey<T> = Key<T, 't'>;
/// A key of groups.
pub type GroupKey<T> = Key<T, 'g'>;

/// The value type of a key without a built-in default. A lookup that needs a default does not compile with it.
#[derive(Debug)]
pub enum NoDefault {}

impl<T, const SCOPE: char> Clone for Key<T, SCOPE> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T, const SCOPE: char> Copy for Key<T, SCOPE> {}

impl<T, const SCOPE: char> fmt::Display for Key<T, SCOPE> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name)
    }
}

#[cfg(test)]
impl<T: std::str::FromStr, const SCOPE: char> Key<T, SCOPE> {
    pub(super) fn default_matches_type(self) -> bool {
        self.def
            .default
            .is_some_and(|value| self.def.parse::<T>(value).is_some())
    }
}

#[cfg(test)]
impl<const SCOPE: char> Key<NoDefault, SCOPE> {
    pub(super) fn default_matches_type(self) -> bool {
        self.def.default.is_none()
    }
}

/// Declares a constant for each key, and lists their definitions in `DEFS`. The first line gives the keys' scope and
/// their usual [`UpdateMode`]. A key's doc comment is also its description in DescribeConfigs and in the manual.
macro_rules! config_keys {
    ($scope:ident, $update:expr; $(
        $(#[doc = $doc:literal])+
        $key:ident: $value:ty = $new:ident($($argument:expr),+) $(.$option:ident($setting:expr))*;
    )+) => {
        $(
            $(#[doc = $doc])+
            pub const $key: $scope<$value> = {
                const DEF: $crate::configs::ConfigDef = $crate::configs::ConfigDef {
                    doc: concat!($($doc),+).trim_ascii_start(),
                    ..$crate::configs::ConfigDef::$new($($argument),+).update($update)$(.$option($setting))*
                };
                $scope {
                    name: DEF.name,
                    def: &DEF,
                    as_synonyms: &[$crate::configs::BrokerSynonym::of(DEF.name)],
                    value: std::marker::PhantomData,
                }
            };
        )+

        pub(super) const DEFS: &[$crate::configs::ConfigDef] = &[$(*$key.def),+];

        #[test]
        fn defaults_have_the_declared_types() {
            $(assert!($key.default_matches_type(), "{}", $key);)+
        }
    };
}
pub(super) use config_keys;

/// The constructors and options of a declaration.
impl ConfigDef {
    const fn new(name: &'static str, kind: ConfigType) -> Self {
        Self {
            name,
            kind,
            default: None,
            update: UpdateMode::ReadOnly,
            synonyms: &[],
            valid: ValidValues::Any,
            doc: "",
        }
    }

    pub(super) const fn boolean(name: &'static str) -> Self {
        Self::new(name, ConfigType::Boolean)
    }

    pub(super) const fn string(name: &'static str) -> Self {
        Self::new(name, ConfigType::String)
    }

    pub(super) const fn int(name: &'static str) -> Self {
        Self::new(name, ConfigType::Int)
    }

    pub(super) const fn long(name: &'static str) -> Self {
        Self::new(name, ConfigType::Long)
    }

    pub(super) const fn double(name: &'static str) -> Self {
        Self::new(name, ConfigType::Double)
    }

    pub(super) const fn list(name: &'static str) -> Self {
        Self::new(name, ConfigType::List)
    }

    pub(super) const fn password(name: &'static str) -> Self {
        Self::new(name, ConfigType::Password)
    }

    /// A topic or group key that falls back to the node key `from`, and has its type, default and valid values.
    pub(super) const fn inherited<T>(name: &'static str, from: NodeKey<T>) -> Self {
        Self {
            name,
            synonyms: from.as_synonyms,
            ..*from.def
        }
    }

    pub(super) const fn default(mut self, value: &'static str) -> Self {
        self.default = Some(value);
        self
    }

    pub(super) const fn valid(self, valid: ValidValues) -> Self {
        Self { valid, ..self }
    }

    pub(super) const fn update(self, update: UpdateMode) -> Self {
        Self { update, ..self }
    }

    pub(super) const fn synonyms(self, synonyms: &'static [BrokerSynonym]) -> Self {
        Self { synonyms, ..self }
    }
}
