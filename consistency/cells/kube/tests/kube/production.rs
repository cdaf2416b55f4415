//! The manifests of the service, and of a program on `quorate-raft`. The test is here to share the
//! server.
#![allow(clippy::disallowed_methods, reason = "reads the manifests")]
#![allow(clippy::disallowed_types, reason = "runs kubectl")]

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::process::{Command, Output};

use quorate_test_kit::{not_tested, variables_in};
use quorate_test_servers::Kubernetes;
use serde_json::{Value, json};

use crate::Space;

const SERVICE: &str = "../../../transport/cluster/deploy/kubernetes";
const PROGRAM: &str = "../../../raft-core/member/deploy/kubernetes";

/// `None` if `kubectl` is not installed.
fn kubectl(space: &Space, arguments: &[&str]) -> Option<Output> {
    let server = space.server;
    let mut command = Command::new("kubectl");
    command.args([
        "--kubeconfig=/dev/null",
        &format!("--server=https://127.0.0.1:{}", server.port()),
        &format!("--certificate-authority={}", server.certificate().display()),
        &format!(
            "--cache-dir={}",
            server.certificate().with_file_name("cache").display()
        ),
        &format!("--token={}", Kubernetes::ADMIN_TOKEN),
        &format!("--namespace={}", space.name),
        "--warnings-as-errors",
    ]);
    match command.args(arguments).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            not_tested("kubectl is missing");
            None
        }
        output => Some(output.unwrap()).inspect(|it| assert!(it.status.success(), "{it:?}")),
    }
}

/// Applies an overlay in a namespace that warns of all but the most restricted pods.
async fn apply(name: &'static str, folder: &str) -> Option<Space> {
    let space = Space::new(name).await?;
    let restricted = "pod-security.kubernetes.io/warn=restricted";
    kubectl(&space, &["label", "namespace", name, restricted])?;
    kubectl(&space, &["apply", "--validate=strict", "-k", folder])?;
    let get = |what: &str| -> Value {
        let output = kubectl(&space, &["get", what, "--output=json"]).unwrap();
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["spec"].take()
    };
    let set = get(&format!("statefulset/{name}"));
    let app = json!({ "app": name });
    let pod = &set["template"]["spec"];
    assert_eq!(set["serviceName"], name);
    assert_eq!(set["template"]["metadata"]["labels"], app);
    assert_eq!(get(&format!("service/{name}"))["selector"], app);
    assert_eq!(get(&format!("service/{name}-clients"))["selector"], app);
    assert_eq!(get(&format!("pdb/{name}"))["selector"]["matchLabels"], app);
    let apart =
        &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    assert_eq!(apart[0]["labelSelector"]["matchLabels"], app);

    // Other tests start processes with the variables that they find in the files.
    let files = [
        Path::new(SERVICE).join("base/statefulset.yaml"),
        Path::new(folder).join("pod.yaml"),
    ];
    let files = files.map(|file| fs::read_to_string(file).unwrap()).concat();
    let found = variables_in(&files).map(|(name, value)| json!({ "name": name, "value": value }));
    let container = &pod["containers"][0];
    let (of_pod, fixed) = container["env"].as_array().unwrap().split_at(2);
    assert_eq!(
        [&of_pod[0]["name"], &of_pod[1]["name"]],
        ["POD", "NAMESPACE"]
    );
    let is_optional = |it: &&Value| it["valueFrom"]["secretKeyRef"]["optional"] == true;
    let fixed = fixed.iter().filter(|it| !is_optional(it)).cloned();
    assert_eq!(Vec::from_iter(fixed), Vec::from_iter(found));
    let mounts = container["volumeMounts"].as_array().unwrap();
    for (_, path) in variables_in(&files).filter(|(_, value)| value.starts_with('/')) {
        let is_mounted =
            |it: &Value| Path::new(path).starts_with(it["mountPath"].as_str().unwrap());
        assert!(mounts.iter().any(is_mounted), "{path}");
    }
    Some(space)
}

#[tokio::test]
async fn the_api_server_accepts_the_manifests_of_the_service() {
    apply("quorate", SERVICE).await;
}

#[tokio::test]
async fn the_api_server_accepts_the_manifests_of_a_program() {
    let Some(space) = apply("bank", PROGRAM).await else {
        return;
    };
    // A controller would create it.
    kubectl(&space, &["create", "serviceaccount", "default"]);
    kubectl(&space, &["create", "-f", &format!("{PROGRAM}/trial.yaml")]);
}
