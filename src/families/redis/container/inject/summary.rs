//! Summarizes how injection applies to a pod, for `segue pods`.

use serde_json::Value;

use super::{
    INIT, NAME, PREPARE, annotations,
    input::{Input, Pod, annotation, items},
    own_command, recognize, resources,
};
use crate::prepare::stand_in::ENTRYPOINT;

/// The injection-related properties of a pod that runs a server.
pub(crate) struct Summary {
    pub container: String,
    pub image: String,
    /// The server's own command, followed by its arguments.
    pub command: Vec<String>,
    /// The memory limit of the server's container.
    pub memory_limit: Option<String>,
    pub port: String,
    /// The image from which the pod gets Segue's binary.
    pub segue_image: Option<String>,
    /// The image whose release the pod's files are converted for, unless the server's container prepares them itself.
    pub prepare_image: Option<String>,
    pub has_segue: bool,
    /// Whether its sidecar runs in front mode.
    pub is_front: bool,
    /// The reason that the pod is exempt from injection, if it is.
    pub exemption: Option<&'static str>,
    pub sidecar_resources: Value,
    /// Whether its data directory is a volume that outlives the pod.
    pub keeps_files: bool,
    /// Whether the server's data directory is on one of the pod's PersistentVolumeClaims.
    pub has_claim: bool,
    /// Names of other containers that also run a server. Segue ignores them.
    pub other_servers: Vec<String>,
    pub mistakes: Vec<String>,
}

impl Summary {
    pub fn of(pod: &Value) -> Option<Self> {
        let spec = &pod["spec"];
        let index = recognize::index(pod)?;
        let server = &spec["containers"][index];
        let exemption = if annotation(pod, "inject") == Some("false") {
            Some("it has the annotation segue/inject=false")
        } else {
            (spec["hostNetwork"] == true).then_some("it uses the host's network")
        };
        let input = |input| Pod::of(pod, false).map(|pod| pod.value(input));
        let data_dir = input(Input::DataDir);
        let mount = items(&server["volumeMounts"])
            .iter()
            .find(|mount| Some(&mount["mountPath"]) == data_dir.as_ref());
        let is_claim = |volume: &Value| {
            mount.is_some_and(|mount| mount["name"] == volume["name"])
                && volume["persistentVolumeClaim"].is_object()
        };
        let injected =
            |name: &str| items(&spec["initContainers"]).iter().find(|container| container["name"] == name);
        let image_of = |name| injected(name)?["image"].as_str().map(str::to_owned);
        let sidecar = injected(NAME);
        let is_stand_in = |mount: &Value| mount["name"] == NAME && mount["subPath"] == ENTRYPOINT;
        let prepares_itself = own_command(server) != items(&server["command"])
            || recognize::finds_stand_in(server) && items(&server["volumeMounts"]).iter().any(is_stand_in);
        Some(Self {
            container: server["name"].as_str().unwrap_or_default().to_owned(),
            image: server["image"].as_str().unwrap_or_default().to_owned(),
            command: recognize::words(server).map(str::to_owned).collect(),
            memory_limit: server["resources"]["limits"]["memory"].as_str().map(str::to_owned),
            segue_image: image_of(INIT),
            prepare_image: image_of(PREPARE).filter(|_| !prepares_itself),
            port: recognize::port(pod, server),
            has_segue: sidecar.is_some(),
            is_front: sidecar
                .is_some_and(|sidecar| items(&sidecar["command"]).iter().any(|word| word == "--front")),
            exemption,
            sidecar_resources: resources::of_sidecar(pod, server),
            keeps_files: input(Input::HasData) == Some(true.into())
                && input(Input::HasOwnData) == Some(false.into()),
            has_claim: items(&spec["volumes"]).iter().any(is_claim),
            other_servers: recognize::other_servers(pod, index),
            mistakes: annotations::mistakes(pod),
        })
    }
}
