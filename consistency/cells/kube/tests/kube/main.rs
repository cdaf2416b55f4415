//! `KubeCells` on a real API server. All tests share the server, and each has its own namespace.

mod cells;
mod elections;
mod production;
mod refusals;
mod rights;

use std::sync::LazyLock;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{GetParams, Patch, PatchParams, PostParams};
use kube::core::Request;
use kube::{Api, Client, Config};
use quorate_cells::{CellStore, Swap, Swapped, Version};
use quorate_cells_kube::KubeCells;
use quorate_test_kit::eventually;
use quorate_test_servers::Kubernetes;
use serde_json::{from_value, json};

/// The frequent compactions let cursors expire.
static SERVER: LazyLock<Option<Kubernetes>> =
    LazyLock::new(|| Kubernetes::start_with(&["--etcd-compaction-interval=3s"]));

/// A new namespace, and clients with all rights.
struct Space {
    server: &'static Kubernetes,
    name: &'static str,
    client: Client,
    cells: KubeCells,
    objects: Api<Lease>,
}

impl Space {
    async fn new(name: &'static str) -> Option<Self> {
        let server = SERVER.as_ref()?;
        let client = Client::try_from(config(server, server.port())).unwrap();
        eventually("a ready API server", async || {
            let ready = Request::new("")
                .get("readyz", &GetParams::default())
                .unwrap();
            client.request_text(ready).await.ok()
        })
        .await;
        let namespace: Namespace = from_value(json!({ "metadata": { "name": name } })).unwrap();
        let all = Api::all(client.clone());
        all.create(&PostParams::default(), &namespace)
            .await
            .unwrap();
        Some(Self {
            server,
            name,
            cells: KubeCells::new(client.clone(), name),
            objects: Api::namespaced(client.clone(), name),
            client,
        })
    }

    /// Sends a document as it is, like `kubectl apply --server-side`.
    async fn apply(&self, url: &str, name: &str, yaml: &str) -> kube::Result<String> {
        let request = Request::new(url).patch(name, &PatchParams::apply("test"), &Patch::Apply(()));
        let request = request.unwrap().map(|_| yaml.into());
        self.client.request_text(request).await
    }

    /// Cells with a client of their own, whose configuration `change` has edited.
    fn cells_with(&self, change: impl FnOnce(&mut Config)) -> KubeCells {
        let mut config = config(self.server, self.server.port());
        change(&mut config);
        KubeCells::new(Client::try_from(config).unwrap(), self.name)
    }

    /// Cells that reach the server through a proxy on `port`.
    fn cells_behind(&self, port: u16) -> KubeCells {
        self.cells_with(|own| *own = config(self.server, port))
    }
}

/// Unlike the other constructors, `Config::new` reads no files and no environment variables.
fn config(server: &Kubernetes, port: u16) -> Config {
    let mut config = Config::new(format!("https://127.0.0.1:{port}").parse().unwrap());
    config.root_cert_file = Some(server.certificate().into());
    config.auth_info.token = Some(Kubernetes::ADMIN_TOKEN.into());
    config
}

/// Does a write that must succeed.
async fn write(cells: &KubeCells, swap: &Swap) -> Version {
    match cells.swap(swap).await.unwrap() {
        Swapped::Done { version, .. } => version,
        conflict => panic!("{swap:?} got {conflict:?}"),
    }
}
