//! The JSON text of an object. The objects of one cache are much alike, so in a large one each is compressed with another
//! as the dictionary.

use std::sync::Arc;

use lz4_flex::block::{compress_with_dict, decompress_with_dict};

pub(super) enum Text {
    Plain(Arc<str>),
    Compressed {
        bytes: Box<[u8]>,
        length: usize,
        dictionary: Arc<str>,
    },
}

impl Text {
    pub fn get(&self) -> Arc<str> {
        match self {
            Self::Plain(text) => text.clone(),
            Self::Compressed {
                bytes,
                length,
                dictionary,
            } => {
                let bytes = decompress_with_dict(bytes, *length, dictionary.as_bytes());
                let bytes = bytes.expect("it was compressed with this dictionary");
                str::from_utf8(&bytes).expect("it was a string").into()
            }
        }
    }

    /// A text that the dictionary serves badly takes its place, if it is longer. So the dictionary soon has all fields,
    /// and is then rarely replaced: each one stays in memory while a text needs it.
    pub fn compress(&mut self, dictionary: &mut Arc<str>) {
        let Self::Plain(text) = self else { return };
        let bytes = compress_with_dict(text.as_bytes(), dictionary.as_bytes());
        if bytes.len() > text.len() / 5 && text.len() > dictionary.len() {
            *dictionary = text.clone();
            return;
        }
        *self = Self::Compressed {
            bytes: bytes.as_slice().into(),
            length: text.len(),
            dictionary: dictionary.clone(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_texts_shrink_and_each_is_read_as_it_was() {
        let fields = |count| String::from_iter((0..count).map(|n| format!("{:x}ä", n * 7919)));
        let mut dictionary = Arc::default();
        // The last is longer than the part of a dictionary that LZ4 can use.
        let all = [0, 0, 100, 101, 3, 400, 401, 100, 20_000, 20_001].map(|count| {
            let mut text = Text::Plain(fields(count).into());
            text.compress(&mut dictionary);
            (count, text)
        });
        for (count, text) in &all {
            assert_eq!(*text.get(), fields(*count));
        }
        assert!(
            matches!(&all[6].1, Text::Compressed { bytes, length, .. } if bytes.len() * 10 < *length)
        );
    }
}
