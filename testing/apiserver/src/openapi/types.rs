//! The types of built-in kinds as decoding needs them: each once, with its references followed.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::Value;

use super::builtin::{Definitions, REFERENCE, definitions, reference, short};

/// Place of a type among all.
type At = usize;

/// One type: a definition, or what is written out where it is used.
pub(super) struct Type {
    /// Name of the definition; empty for what is written out.
    definition: &'static str,
    /// Name of the type in Go; empty likewise.
    pub named: &'static str,
    /// Type in JSON, such as `integer`; empty for any.
    pub json: &'static str,
    pub format: &'static str,
    fields: Option<BTreeMap<&'static str, At>>,
    values: Option<At>,
    items: Option<At>,
}

impl Type {
    /// The type of a kind.
    pub fn of(group: &str, version: &str, kind: &str) -> Option<&'static Self> {
        let name = definitions().name(group, version, kind)?;
        Some(Self::at(*TYPES.definitions.get(name)?))
    }

    fn at(at: At) -> &'static Self {
        &TYPES.all[at]
    }

    /// Whether nothing is known of the fields of an object.
    pub fn is_open(&self) -> bool {
        self.fields.is_none() && self.values.is_none()
    }

    /// The type of a field, or of the values where names are free.
    pub fn field(&self, name: &str) -> Option<&'static Self> {
        self.own_field(name).or_else(|| self.values())
    }

    /// The type of a field that has a name of its own.
    pub fn own_field(&self, name: &str) -> Option<&'static Self> {
        self.fields.as_ref()?.get(name).copied().map(Self::at)
    }

    /// The type of the values of a map.
    pub fn values(&self) -> Option<&'static Self> {
        self.values.map(Self::at)
    }

    /// The type of the items of a list.
    pub fn items(&self) -> Option<&'static Self> {
        self.items.map(Self::at)
    }

    /// The type as Go writes it.
    pub fn in_go(&self) -> String {
        let below = |sub: Option<&Self>| sub.map(Self::in_go).unwrap_or_default();
        match (self.json, self.format) {
            ("string", "byte") => "[]uint8".into(),
            ("boolean", _) => "bool".into(),
            ("integer", "") => "int64".into(),
            ("integer", format) => format.into(),
            ("number", _) => "float64".into(),
            ("array", _) => format!("[]{}", below(self.items())),
            ("object", _) if self.values.is_some() => {
                format!("map[string]{}", below(self.values()))
            }
            ("object", _) => {
                // The package is the part before the name.
                let parts: Vec<&str> = self.definition.rsplitn(3, ['.', '/']).collect();
                match parts[..] {
                    [name, package, _] => format!("{package}.{name}"),
                    _ => self.definition.into(),
                }
            }
            _ => "string".into(),
        }
    }
}

/// All types; they are the same for every server, so they are made once.
static TYPES: LazyLock<Types> = LazyLock::new(|| {
    let all = definitions();
    let mut types = Types::default();
    for (name, whole) in &all.schemas {
        types.define(all, name, whole);
    }
    types
});

#[derive(Default)]
struct Types {
    all: Vec<Type>,
    definitions: BTreeMap<&'static str, At>,
}

impl Types {
    fn add(&mut self, all: &'static Definitions, schema: &'static Value) -> At {
        let defined = reference(schema)
            .and_then(|r| r.strip_prefix(REFERENCE))
            .and_then(|name| all.schemas.get_key_value(name));
        match defined {
            Some((name, whole)) => self.define(all, name, whole),
            None => self.write_out(all, reference(schema).unwrap_or_default(), schema),
        }
    }

    fn define(
        &mut self,
        all: &'static Definitions,
        name: &'static str,
        whole: &'static Value,
    ) -> At {
        if let Some(at) = self.definitions.get(name) {
            return *at;
        }
        // Known before what is below it, which may refer to it.
        self.definitions.insert(name, self.all.len());
        self.write_out(all, name, whole)
    }

    fn write_out(
        &mut self,
        all: &'static Definitions,
        definition: &'static str,
        whole: &'static Value,
    ) -> At {
        let text = |field: &str| whole.get(field).and_then(Value::as_str).unwrap_or_default();
        let at = self.all.len();
        self.all.push(Type {
            definition,
            named: short(definition),
            json: text("type"),
            format: text("format"),
            fields: None,
            values: None,
            items: None,
        });
        let fields = whole.get("properties").and_then(Value::as_object);
        let fields: Option<BTreeMap<&'static str, At>> = fields.map(|fields| {
            let each = fields.iter();
            each.map(|(name, schema)| (name.as_str(), self.add(all, schema)))
                .collect()
        });
        let values = whole.get("additionalProperties").map(|s| self.add(all, s));
        let items = whole.get("items").map(|s| self.add(all, s));
        let one = &mut self.all[at];
        (one.fields, one.values, one.items) = (fields, values, items);
        at
    }
}
