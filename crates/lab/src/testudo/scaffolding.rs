//! Scaffolding: reads the chart from this tree. `Chart::embedded` takes its place.

pub(super) fn chart(name: &str) -> anyhow::Result<farshore_chart::Chart> {
    let dir = format!("{}/../../charts/{name}", env!("CARGO_MANIFEST_DIR"));
    let read = |file: &str| std::fs::read_to_string(format!("{dir}/{file}"));
    let metadata: serde_json::Value = serde_saphyr::from_str(&read("Chart.yaml")?)?;
    let mut templates = std::collections::BTreeMap::new();
    for entry in std::fs::read_dir(format!("{dir}/templates"))? {
        let file = format!("templates/{}", entry?.file_name().display());
        templates.insert(file.clone(), read(&file)?);
    }
    Ok(farshore_chart::Chart {
        name: name.into(),
        version: crate::objects::text(&metadata["version"]).into(),
        app_version: crate::objects::text(&metadata["appVersion"]).into(),
        values: serde_saphyr::from_str(&read("values.yaml")?)?,
        metadata,
        templates,
    })
}
