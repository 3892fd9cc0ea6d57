//! Answers the gRPC calls of csi-addons' controller, as the sidecar of a CSI driver does.

use std::convert::Infallible;

use anyhow::{Context, bail};
use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::net::TcpListener;

use super::messages::{
    Answer, Capabilities, Capability, ChangeRole, CreateGroup, Destination, Fence, GetDestination,
    GetInfo, Handle, Id, Info, Members, Number, Subject, Toggle,
};
use super::state::{Array, NOT_FOUND, Refusal, Role, Volume, clients};
use super::storage::Storage;
use crate::layout::{Cluster, GATEWAY};
use crate::shell::now;

const INTERNAL: u8 = 13;

pub fn port(site: Cluster) -> u16 {
    9070 + site as u16
}

pub async fn serve(storage: &Storage) -> anyhow::Result<()> {
    let listener = TcpListener::bind((GATEWAY, port(storage.site))).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let storage = storage.clone();
        let service = service_fn(move |request| respond(storage.clone(), request));
        tokio::spawn(
            http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service),
        );
    }
}

async fn respond(
    storage: Storage,
    request: Request<Incoming>,
) -> anyhow::Result<Response<impl Body<Data = Bytes, Error = Infallible>>> {
    let method = request
        .uri()
        .path()
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .to_owned();
    // A message follows a byte for its compression and four for its length.
    let body = request.into_body().collect().await?.to_bytes();
    let answer = call(
        &storage,
        &method,
        body.get(5..).context("the call has no message")?,
    )
    .await;
    let (mut frames, mut trailers) = (Vec::new(), HeaderMap::new());
    match answer {
        Ok(message) => {
            let length = u32::try_from(message.len())?.to_be_bytes();
            frames.push(Frame::data([&[0][..], &length, &message].concat().into()));
            trailers.insert("grpc-status", 0.into());
        }
        Err(error) => {
            eprintln!("{}: {method}: {error:#}", storage.site.name());
            let code = error
                .downcast_ref()
                .map_or(INTERNAL, |Refusal(code, _)| *code);
            trailers.insert("grpc-status", u16::from(code).into());
            trailers.insert("grpc-message", error.to_string().parse()?);
        }
    }
    frames.push(Frame::trailers(trailers));
    let body = StreamBody::new(futures::stream::iter(frames.into_iter().map(Ok)));
    Ok(Response::builder()
        .header("content-type", "application/grpc")
        .body(body)?)
}

async fn call(storage: &Storage, method: &str, request: &[u8]) -> anyhow::Result<Vec<u8>> {
    let site = storage.site;
    match method {
        "GetCapabilities" => return Ok(capabilities().encode_to_vec()),
        "EnableVolumeReplication" => {
            each(storage, &Toggle::decode(request)?.subject, |volume| {
                volume.enable(site)
            })
            .await?;
        }
        "DisableVolumeReplication" => {
            each(storage, &Toggle::decode(request)?.subject, |volume| {
                volume.disable(site)
            })
            .await?;
        }
        "PromoteVolume" => {
            let ChangeRole { force, subject } = ChangeRole::decode(request)?;
            let volumes = volumes(storage, &subject).await?;
            storage
                .change(|array| array.each(site, &volumes, |volume| volume.promote(site, force)))
                .await?;
        }
        "DemoteVolume" => {
            storage
                .demote(&volumes(storage, &ChangeRole::decode(request)?.subject).await?)
                .await?
        }
        "ResyncVolume" => {
            let ChangeRole { force, subject } = ChangeRole::decode(request)?;
            let ready = each(storage, &subject, |volume| volume.resync(site, force)).await?;
            return Ok(Number {
                value: (!ready.contains(&false)).into(),
            }
            .encode_to_vec());
        }
        "GetVolumeReplicationInfo" => {
            return Ok(info(storage, &GetInfo::decode(request)?.subject)
                .await?
                .encode_to_vec());
        }
        "GetReplicationDestinationInfo" => {
            let subject = destination(storage, GetDestination::decode(request)?.subject).await?;
            return Ok(Destination { subject }.encode_to_vec());
        }
        "CreateVolumeGroup" => {
            let CreateGroup { name, volumes } = CreateGroup::decode(request)?;
            storage
                .change(|array| Ok(array.groups.insert(name.clone(), Vec::new())))
                .await?;
            let per_site = volumes.iter().any(|handle| handle.contains('.'));
            let id = if per_site {
                format!("{}.{name}", site.name())
            } else {
                name
            };
            return set_members(
                storage,
                Members {
                    id,
                    members: volumes,
                },
            )
            .await;
        }
        "ModifyVolumeGroupMembership" => {
            return set_members(storage, Members::decode(request)?).await;
        }
        "DeleteVolumeGroup" => {
            let group = storage.resolve(&Id::decode(request)?.id)?;
            storage
                .change(|array| {
                    Ok((!is_secondary(array, site, &group)).then(|| array.groups.remove(&group)))
                })
                .await?;
        }
        "FenceClusterNetwork" | "UnFenceClusterNetwork" => {
            let cidrs = Fence::decode(request)?.cidrs;
            storage
                .change(|array| {
                    array.fenced.retain(|cidr| !cidrs.contains(cidr));
                    array.fenced.extend(
                        cidrs
                            .into_iter()
                            .filter(|_| method == "FenceClusterNetwork"),
                    );
                    Ok(())
                })
                .await?;
        }
        "GetFenceClients" => {
            let about = Members {
                id: site.name().into(),
                members: vec![clients(site)],
            };
            return Ok(Answer { about }.encode_to_vec());
        }
        _ => bail!("the sidecar has no method {method}"),
    }
    Ok(Vec::new())
}

/// The controller service; fencing and its clients; replication and its destinations; groups that can be modified.
fn capabilities() -> Capabilities {
    let mut all = Vec::new();
    let (none, of) = (Capability::default, |value| Some(Number { value }));
    all.push(Capability {
        service: of(1),
        ..none()
    });
    all.extend([1, 2].map(|kind| Capability {
        fence: of(kind),
        ..none()
    }));
    all.extend([1, 2].map(|kind| Capability {
        replication: of(kind),
        ..none()
    }));
    all.extend([1, 4].map(|kind| Capability {
        group: of(kind),
        ..none()
    }));
    Capabilities { all }
}

async fn volumes(storage: &Storage, subject: &Subject) -> anyhow::Result<Vec<String>> {
    if let Some(volume) = &subject.volume {
        return Ok(vec![storage.resolve(&volume.id)?]);
    }
    let group = storage.resolve(
        &subject
            .group
            .as_ref()
            .context("the call names no volume and no group")?
            .id,
    )?;
    let members = storage.array.lock().await.groups.get(&group).cloned();
    Ok(members.ok_or_else(|| Refusal(NOT_FOUND, format!("there is no group {group}")))?)
}

async fn each<T>(
    storage: &Storage,
    subject: &Subject,
    mut change: impl FnMut(&mut Volume) -> T,
) -> anyhow::Result<Vec<T>> {
    let (volumes, mut results) = (volumes(storage, subject).await?, Vec::new());
    storage
        .change(|array| {
            array.each(storage.site, &volumes, |volume| {
                results.push(change(volume));
                Ok(())
            })
        })
        .await?;
    Ok(results)
}

async fn info(storage: &Storage, subject: &Subject) -> anyhow::Result<Info> {
    let stale = each(storage, subject, |volume| volume.stale.clone()).await?;
    let (value, status, message) = match stale.into_iter().flatten().next() {
        Some((site, since)) => (since, 2, format!("the copy on {site} needs a resync")),
        None => (now().as_second(), 1, "the other copy is replaying".into()),
    };
    Ok(Info {
        last_sync: Number { value },
        status,
        message,
    })
}

async fn destination(storage: &Storage, subject: Subject) -> anyhow::Result<Subject> {
    let source = subject
        .volume
        .or(subject.group)
        .context("the call names no volume and no group")?
        .id;
    let mut handle = Handle {
        id: storage.destination(&source),
        ..Handle::default()
    };
    let name = storage.resolve(&source)?;
    let Some(members) = storage.array.lock().await.groups.get(&name).cloned() else {
        return Ok(Subject {
            volume: Some(handle),
            group: None,
        });
    };
    for member in members {
        let own = source.replace(&name, &member);
        handle
            .volumes
            .insert(own.clone(), storage.destination(&own));
    }
    Ok(Subject {
        volume: None,
        group: Some(handle),
    })
}

/// Only the primary decides what a group contains.
async fn set_members(
    storage: &Storage,
    Members { id, members }: Members,
) -> anyhow::Result<Vec<u8>> {
    let (site, group) = (storage.site, storage.resolve(&id)?);
    let volumes = members
        .iter()
        .map(|handle| storage.resolve(handle))
        .collect::<Result<Vec<_>, _>>()?;
    storage
        .change(|array| {
            let is_secondary = is_secondary(array, site, &group);
            let current = array
                .groups
                .get_mut(&group)
                .ok_or_else(|| Refusal(NOT_FOUND, format!("there is no group {group}")))?;
            if !is_secondary {
                *current = volumes;
            }
            Ok(())
        })
        .await?;
    Ok(Answer {
        about: Members {
            id,
            members: Vec::new(),
        },
    }
    .encode_to_vec())
}

fn is_secondary(array: &Array, site: Cluster, group: &str) -> bool {
    let members = array.groups.get(group).into_iter().flatten();
    members
        .filter_map(|member| array.volumes.get(member))
        .any(|volume| volume.role(site) == Some(Role::Secondary))
}
