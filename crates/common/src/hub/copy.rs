//! How a copy is written and read. Each engine keeps its copy in an object that its credential for the site may write, and
//! that no namespace's user may. None of it is a credential.

use std::io::{Read, Write};

use base64::prelude::{BASE64_STANDARD, Engine};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use jiff::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Hub;
use crate::migrate;
use crate::object::{annotation, text};

/// The fields of a copy that name its writer. They are part of its text, so no write can change one without the other.
const WRITER: &str = "hub";
const WRITER_EPOCH: &str = "epoch";
/// Largest copy after unpacking, in bytes.
const LARGEST: u64 = 64 << 20;

/// Where an object holds a copy, which is a JSON object.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// In this key of a ConfigMap.
    Data(&'static str),
    /// In this annotation.
    Annotation(&'static str),
    /// In this annotation, gzipped and in base64.
    Packed(&'static str),
}

/// An engine's place for a copy in an object.
#[derive(Clone, Copy, Debug)]
pub struct Slot {
    /// Where its text is.
    pub body: Body,
    /// The annotation that says when it last changed, in seconds since 1970.
    pub saved_at: Option<&'static str>,
    /// The annotation that repeats the writer's epoch, as its claim on the site.
    pub epoch: Option<&'static str>,
}

/// A copy as it was read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stored {
    /// The hub that wrote it.
    pub writer: Hub,
    /// When it last changed, in seconds since 1970. 0 if that is not kept.
    pub saved_at: i64,
    /// Its format. 0 if it names none.
    pub format: i64,
    /// All its fields.
    pub content: Value,
}

impl Stored {
    /// Brings the objects in it to the current format.
    #[must_use]
    pub fn open(mut self, steps: &[migrate::Step]) -> Self {
        migrate::open_within(steps, &mut self.content);
        self
    }

    /// Its content, unless that is damaged or has a newer format.
    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        migrate::check(self.format).ok()?;
        T::deserialize(&self.content).ok()
    }

    /// Orders two copies of the same thing: the later is the greater.
    pub fn revision(&self) -> (i64, i64) {
        (self.writer.epoch, self.saved_at)
    }

    /// Whether this hub would write just this.
    pub fn is(&self, content: &impl Serialize, hub: &Hub) -> bool {
        self.content == signed(content, hub)
    }
}

fn signed(content: &impl Serialize, hub: &Hub) -> Value {
    let mut signed = json!(content);
    signed[migrate::FIELD] = migrate::FORMAT.into();
    signed[WRITER_EPOCH] = hub.epoch.into();
    match (&hub.uid, signed.as_object_mut()) {
        (Some(uid), _) => signed[WRITER] = uid.as_str().into(),
        (None, fields) => drop(fields.and_then(|all| all.remove(WRITER))),
    }
    signed
}

impl Slot {
    /// The copy in an object. None if there is none, or if it is no JSON object.
    pub fn read(&self, object: &Value) -> Option<Stored> {
        let mut stored = self.parse(match self.body {
            Body::Data(key) => text(&object["data"][key]),
            Body::Annotation(key) | Body::Packed(key) => annotation(object, key),
        })?;
        let number = |key: Option<&str>| annotation(object, key?).parse::<i64>().ok();
        stored.saved_at = number(self.saved_at).unwrap_or(0);
        stored.writer.epoch = number(self.epoch).unwrap_or(stored.writer.epoch);
        Some(stored)
    }

    /// As [`Self::read`], from the text alone.
    pub fn parse(&self, text: &str) -> Option<Stored> {
        let content: Value = match self.body {
            Body::Data(_) | Body::Annotation(_) => serde_json::from_str(text).ok()?,
            Body::Packed(_) => {
                let (packed, mut json) = (BASE64_STANDARD.decode(text).ok()?, Vec::new());
                let mut reader = GzDecoder::new(&packed[..]).take(LARGEST);
                reader.read_to_end(&mut json).ok()?;
                serde_json::from_slice(&json).ok()?
            }
        };
        content.is_object().then(|| Stored {
            writer: Hub {
                uid: content[WRITER].as_str().map(Into::into),
                epoch: content[WRITER_EPOCH].as_i64().unwrap_or(0),
            },
            saved_at: 0,
            format: content[migrate::FIELD].as_i64().unwrap_or(0),
            content,
        })
    }

    /// The text of this hub's copy. `content` must be a struct or a map.
    pub fn text(&self, content: &impl Serialize, hub: &Hub) -> String {
        let json = signed(content, hub).to_string();
        if !matches!(self.body, Body::Packed(_)) {
            return json;
        }
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        let written = packed.write_all(json.as_bytes());
        // Writing to memory cannot fail.
        BASE64_STANDARD.encode(written.and_then(|()| packed.finish()).unwrap_or_default())
    }

    /// Puts this hub's copy into a manifest.
    pub fn write(&self, manifest: &mut Value, content: &impl Serialize, hub: &Hub, now: Timestamp) {
        let text = self.text(content, hub).into();
        match self.body {
            Body::Data(key) => manifest["data"][key] = text,
            Body::Annotation(key) | Body::Packed(key) => {
                manifest["metadata"]["annotations"][key] = text;
            }
        }
        for (key, number) in [(self.saved_at, now.as_second()), (self.epoch, hub.epoch)] {
            if let Some(key) = key {
                manifest["metadata"]["annotations"][key] = number.to_string().into();
            }
        }
    }
}

/// The fields of a JSON object that `keep` names and that are not null.
pub fn only(object: &Value, keep: impl Fn(&str) -> bool) -> Value {
    let fields = object.as_object().into_iter().flatten();
    let kept = fields.filter(|(key, value)| keep(key) && !value.is_null());
    Value::Object(kept.map(|(k, v)| (k.clone(), v.clone())).collect())
}

/// An object as another hub can create it, with the annotations and the fields of its status that are named. It has
/// neither owners nor finalizers.
pub fn portable(
    object: &Value,
    annotations: impl Fn(&str) -> bool,
    status: impl Fn(&str) -> bool,
) -> Value {
    let mut copy = only(object, |key| matches!(key, "apiVersion" | "kind" | "spec"));
    copy["metadata"] = only(&object["metadata"], |key| {
        matches!(key, "name" | "namespace" | "labels")
    });
    copy["metadata"]["annotations"] = only(&object["metadata"]["annotations"], annotations);
    let status = only(&object["status"], status);
    if status != json!({}) {
        copy["status"] = status;
    }
    copy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_names_its_writer_in_every_kind_of_slot() {
        let hub = |uid: &str| Hub {
            uid: Some(uid.into()),
            epoch: 7,
        };
        let (content, now) = (json!({"a": 1}), Timestamp::from_second(9).unwrap());
        for body in [Body::Data("c"), Body::Annotation("c"), Body::Packed("c")] {
            let (saved_at, epoch) = (Some("at"), None);
            let slot = Slot {
                body,
                saved_at,
                epoch,
            };
            let mut object = json!({});
            assert_eq!(slot.read(&object), None);
            slot.write(&mut object, &content, &hub("this"), now);
            let stored = slot.read(&object).unwrap();
            assert_eq!((&stored.writer, stored.revision()), (&hub("this"), (7, 9)));
            assert!(stored.is(&content, &hub("this")));
            assert!(!stored.is(&content, &hub("other")) && !stored.is(&json!({}), &hub("this")));
            for damaged in ["{", "[]", "H4sI"] {
                assert_eq!(slot.parse(damaged), None);
            }
        }
    }
}
