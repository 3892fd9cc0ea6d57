//! The columns of what holds data.

use super::Column;
use super::Source;
use super::column::{named, text, wide};
use super::fields::{access_modes, field, or_unset, phase, string};

pub(super) fn volumes() -> Vec<Column> {
    let mut columns = named([
        text("Capacity", "Size.", |o, _| {
            field(o, "/spec/capacity/storage")
        }),
        text("Access Modes", "How it may be mounted.", |o, _| {
            access_modes(o, "/spec/accessModes").into()
        }),
        text("Reclaim Policy", "What happens when released.", |o, _| {
            field(o, "/spec/persistentVolumeReclaimPolicy")
        }),
        text("Status", "Phase of the volume.", |o, _| phase(o).into()),
        text("Claim", "Claim that it is bound to.", |o, _| {
            match o.pointer("/spec/claimRef") {
                Some(claim) => {
                    format!("{}/{}", string(claim, "/namespace"), string(claim, "/name")).into()
                }
                None => "".into(),
            }
        }),
        text("StorageClass", "Class of the volume.", |o, _| {
            field(o, "/spec/storageClassName")
        }),
        text("VolumeAttributesClass", "Class of attributes.", |o, _| {
            or_unset(string(o, "/spec/volumeAttributesClassName").to_string()).into()
        }),
        text("Reason", "Why it is in its phase.", |o, _| {
            field(o, "/status/reason")
        }),
    ]);
    columns.extend(wide([volume_mode()]));
    columns
}

pub(super) fn claims() -> Vec<Column> {
    let mut columns = named([
        text("Status", "Phase of the claim.", |o, _| phase(o).into()),
        text("Volume", "Volume that it is bound to.", |o, _| {
            field(o, "/spec/volumeName")
        }),
        text(
            "Capacity",
            "Size of the bound volume.",
            |o, _| match string(o, "/spec/volumeName") {
                "" => "".into(),
                _ => field(o, "/status/capacity/storage"),
            },
        ),
        text("Access Modes", "How it is mounted.", |o, _| {
            match string(o, "/spec/volumeName") {
                "" => "".into(),
                _ => access_modes(o, "/status/accessModes").into(),
            }
        }),
        text("StorageClass", "Class of the claim.", |o, _| {
            field(o, "/spec/storageClassName")
        }),
        text("VolumeAttributesClass", "Class of attributes.", |o, _| {
            or_unset(string(o, "/spec/volumeAttributesClassName").to_string()).into()
        }),
    ]);
    columns.extend(wide([volume_mode()]));
    columns
}

pub(super) fn volume_mode() -> Column {
    text("VolumeMode", "File system or block.", |o, _| {
        or_unset(string(o, "/spec/volumeMode").to_string()).into()
    })
}

pub(super) fn storage_classes() -> Vec<Column> {
    let mut columns = named([
        text("Provisioner", "Driver that makes volumes.", |o, _| {
            field(o, "/provisioner")
        }),
        text(
            "ReclaimPolicy",
            "Policy of its volumes.",
            |o, _| match string(o, "/reclaimPolicy") {
                "" => "Delete".into(),
                policy => policy.into(),
            },
        ),
        text(
            "VolumeBindingMode",
            "When volumes are bound.",
            |o, _| match string(o, "/volumeBindingMode") {
                "" => "Immediate".into(),
                mode => mode.into(),
            },
        ),
        text("AllowVolumeExpansion", "Whether volumes grow.", |o, _| {
            (o["allowVolumeExpansion"] == true).into()
        }),
    ]);
    columns[0].source = Source::Builtin(|o, _| {
        let annotations = &o["metadata"]["annotations"];
        let name = string(o, "/metadata/name");
        match annotations["storageclass.kubernetes.io/is-default-class"] == "true" {
            true => format!("{name} (default)").into(),
            false => name.into(),
        }
    });
    columns
}
