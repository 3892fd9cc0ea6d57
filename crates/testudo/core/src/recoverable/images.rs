//! Images that the standby's [internal registry](farshore_common::internal_registry) lacks.

use std::collections::BTreeSet;

use farshore_common::internal_registry::Image;
use farshore_common::object::find;

use super::{Objects, Observed, Report, Severity, Standby, is_restoring};

impl Objects {
    /// The namespaces of the ImageStreams from which the workloads pull.
    pub fn image_namespaces(&self) -> BTreeSet<String> {
        let images = (self.launches.iter()).flat_map(|launch| Image::of_pod(&launch.pod()));
        images.map(|image| image.namespace).collect()
    }
}

pub(super) fn judge(seen: &Observed, standby: &Standby, report: &mut Report) {
    let Some(streams) = &standby.image_streams else {
        return;
    };
    for launch in &standby.objects.launches {
        for image in Image::of_pod(&launch.pod()) {
            let stream = find(streams, &image.namespace, &image.stream);
            if stream.is_some_and(|stream| image.is_in(stream))
                || image.is_accepted(&seen.instance.metadata)
            {
                continue;
            }
            let problem = image.missing(&launch.reference().to_string(), seen.target);
            // After a restore, an image trigger replaces the primary's image with the standby's.
            if is_restoring(seen.resources) {
                report.unsettled = true;
                report.add(Severity::Restorable, problem);
            } else {
                report.add(Severity::Missing, problem);
            }
        }
    }
}
