//! Reads a folder of manifests, as people and tools save them.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use farshore_lab::objects::{items, name_of, text};
use serde_json::Value;
use serde_saphyr::DuplicateKeyPolicy;

/// One application, or some VMs with their surroundings.
pub struct Input {
    /// The name of its file or folder, as a DNS label.
    pub name: String,
    pub manifests: Vec<Value>,
    /// Whether `helm template` has written it.
    pub is_chart: bool,
}

/// The files and folders in a folder that hold manifests, by name.
pub fn find(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(folder);
    let entries = entries.with_context(|| format!("reading {}", folder.display()))?;
    let mut found = Vec::new();
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name.to_ascii_lowercase();
        let is_manifest = [".yaml", ".yml", ".json"].map(|it| name.ends_with(it));
        if !name.starts_with('.') && (path.is_dir() || is_manifest.contains(&true)) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// The name of the input at a path.
pub fn name(path: &Path) -> String {
    let name = match path.is_dir() {
        true => path.file_name(),
        false => path.file_stem(),
    };
    let name = name.unwrap_or_default().to_string_lossy().to_lowercase();
    let words = name.split(|it: char| !it.is_ascii_alphanumeric());
    let mut name = Vec::from_iter(words.filter(|it| !it.is_empty())).join("-");
    name.truncate(40);
    name.trim_end_matches('-').into()
}

impl Input {
    pub fn read(path: &Path) -> Result<Self> {
        let mut input = Self {
            name: name(path),
            manifests: Vec::new(),
            is_chart: false,
        };
        input.add(path)?;
        ensure!(!input.manifests.is_empty(), "it has no manifest");
        Ok(input)
    }

    pub fn has_vms(&self) -> bool {
        (self.manifests.iter()).any(|it| it["kind"] == "VirtualMachine")
    }

    fn add(&mut self, path: &Path) -> Result<()> {
        if path.is_dir() {
            return find(path)?.iter().try_for_each(|it| self.add(it));
        }
        let reading = || format!("reading {}", path.display());
        let content = decode(&std::fs::read(path).with_context(reading)?).with_context(reading)?;
        self.is_chart |= content.lines().any(|it| it.starts_with("# Source: "));
        for (line, document) in documents(&content) {
            let options = serde_saphyr::options! {
                duplicate_keys: DuplicateKeyPolicy::LastWins,
                legacy_octal_numbers: true,
                with_snippet: false,
                budget: None,
            };
            let parsed = serde_saphyr::from_str_with_options(&document, options);
            let added = parsed.map_err(Into::into).and_then(|it| self.push(it));
            added.with_context(|| format!("{}, the document at line {line}", path.display()))?;
        }
        Ok(())
    }

    fn push(&mut self, mut object: Value) -> Result<()> {
        if text(&object["kind"]).ends_with("List") && object.get("items").is_some() {
            return items(&object["items"]).try_for_each(|it| self.push(it.clone()));
        }
        for field in ["apiVersion", "kind"] {
            ensure!(object[field].is_string(), "{field} is missing");
        }
        ensure!(!name_of(&object).is_empty(), "metadata.name is missing");
        // What `kubectl get -o yaml` adds.
        object["status"] = Value::Null;
        for field in ["uid", "resourceVersion", "managedFields"] {
            object["metadata"][field] = Value::Null;
        }
        drop_nulls(&mut object);
        self.manifests.push(object);
        Ok(())
    }
}

/// UTF-8 with or without a byte order mark, or the UTF-16 of PowerShell's redirection.
fn decode(bytes: &[u8]) -> Result<String> {
    let Some(wide) = bytes.strip_prefix(&[0xff, 0xfe]) else {
        return Ok(str::from_utf8(bytes)?.trim_start_matches('\u{feff}').into());
    };
    let (pairs, _) = wide.as_chunks();
    let units = Vec::from_iter(pairs.iter().copied().map(u16::from_le_bytes));
    Ok(String::from_utf16(&units)?)
}

/// The documents that are not empty, each with the number of its first line.
fn documents(content: &str) -> Vec<(usize, String)> {
    let mut all = vec![(1, String::new())];
    for (index, line) in content.lines().enumerate() {
        if line.trim_end() == "---" || line.starts_with("--- #") {
            all.push((index + 2, String::new()));
        } else if let Some((_, document)) = all.last_mut() {
            document.extend([line, "\n"]);
        }
    }
    let is_content = |line: &str| !line.trim().is_empty() && !line.trim().starts_with('#');
    all.retain(|(_, document)| document.lines().any(is_content));
    all
}

/// Templates leave keys without a value.
fn drop_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, it| !it.is_null());
            fields.values_mut().for_each(drop_nulls);
        }
        Value::Array(all) => all.iter_mut().for_each(drop_nulls),
        _ => {}
    }
}

/// Calls `visit` with each field at any depth. The elements of a list have the list's key.
pub fn walk<'a>(value: &'a Value, visit: &mut dyn FnMut(&'a str, &'a Value)) {
    for (key, field) in value.as_object().into_iter().flatten() {
        for element in items(field).chain([field]) {
            visit(key, element);
            walk(element, visit);
        }
    }
}

#[test]
fn files_are_read_as_people_save_them() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let shop = folder.path().join("My Shop");
    std::fs::create_dir_all(shop.join("more"))?;
    let map =
        |name: &str| format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}}}");
    let windows = format!("\u{feff}---\r\n# a\r\n---\r\n{}\r\n---\r\n", map("a"));
    let list = format!("kind: List\nitems:\n- {}\n- {}", map("b"), map("c"));
    let wide = format!("\u{feff}{}", map("d"));
    let wide = Vec::from_iter(wide.encode_utf16().flat_map(u16::to_le_bytes));
    std::fs::write(shop.join("1.yaml"), windows)?;
    std::fs::write(shop.join("2.YML"), list)?;
    std::fs::write(shop.join("more/3.yaml"), wide)?;
    std::fs::write(folder.path().join("README.md"), "no input")?;

    assert_eq!(find(folder.path())?, std::slice::from_ref(&shop));
    let input = Input::read(&shop)?;
    let names = Vec::from_iter(input.manifests.iter().map(name_of));
    assert_eq!((&*input.name, names), ("my-shop", vec!["a", "b", "c", "d"]));

    std::fs::write(shop.join("values.yaml"), "---\nreplicas: 2")?;
    let error = format!("{:#}", Input::read(&shop).err().context("it was read")?);
    assert!(
        error.ends_with("values.yaml, the document at line 2: apiVersion is missing"),
        "{error}"
    );
    Ok(())
}
