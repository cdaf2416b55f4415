//! A metadata service. `README.md` says how to run it.

mod api;
mod port;
mod store;

use std::env;
use std::pin::pin;
use std::time::Duration;

use quorate_raft::{Admin, ClientSettings, Handles, Init, Member, NodeId, Origin, ReadLevel};
use quorate_raft::{Settings, StoreError};
use tokio::signal::unix::{SignalKind, signal};

use crate::api::{Api, metadata_server::MetadataServer};
use crate::port::Port;
use crate::store::{CacheBytes, Command, Store};

#[tokio::main]
async fn main() -> Result<(), StoreError> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let arguments = Vec::from_iter(env::args().skip(1));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        [] => serve().await?,
        ["init", voters] => _ = admin()?.init(Init::nodes(voters.parse()?)).await?,
        ["promote", id] => admin()?.promote(NodeId(id.parse()?)).await?,
        ["demote", id] => admin()?.demote(NodeId(id.parse()?)).await?,
        ["members"] => {
            for seat in admin()?.status().await?.members {
                let role = match (seat.is_read_replica, seat.is_learner) {
                    (true, _) => "read replica",
                    (_, true) => "learner",
                    _ => "voter",
                };
                println!("{} {role}", seat.id);
            }
        }
        _ => Err("usage: metadata [init VOTERS | promote ID | demote ID | members]")?,
    }
    Ok(())
}

async fn serve() -> Result<(), StoreError> {
    let mut stop = pin!(stop_signal()?);
    let mut settings = Settings::from_env()?;
    settings.handles = Handles::default().with(CacheBytes(256 << 20));
    if let Ok(entries) = env::var("METADATA_SNAPSHOT_EVERY") {
        let entries = entries.parse()?;
        settings.tune(move |node| (node.snapshot_every, node.keep_entries) = (entries, entries));
    }
    let peer_token = variable("METADATA_PEER_TOKEN")?;
    let raft = port::connections(&peer_token);
    settings.connections = Some(raft.clone());
    let admin_token = variable("METADATA_ADMIN_TOKEN")?;
    let tokens = [(peer_token, Origin::Node), (admin_token, Origin::Admin)];
    // The ports must be open first: an empty member waits in `start` for `init`.
    let listener = port::listen(&settings).await?;
    if let Ok(admin_port) = variable("METADATA_ADMIN_PORT") {
        port::serve_admin(admin_port.parse()?, raft.clone()).await?;
    }
    let incoming = Port { raft, tokens }.serve(listener);

    let member = tokio::select! {
        member = Member::<Store>::start(settings) => member?,
        () = &mut stop => return Ok(()),
    };
    member.while_leading(|member, _| sweep(member));
    let api = MetadataServer::new(Api(member.clone()));
    tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(api, incoming));
    Ok(member.run_until(stop).await?)
}

/// Catches SIGTERM and Ctrl-C from this call on, so that a leader hands over before it exits.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// The replicated time advances only with commands, so the leader writes one when a key is due.
async fn sweep(member: Member<Store>) {
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let is_due = member.read(ReadLevel::Local, |store, _| store.view()?.needs_sweep());
        if let Ok(Ok(true)) = is_due.await {
            let _ = member.write(Command::Sweep).await;
        }
    }
}

fn admin() -> Result<Admin, StoreError> {
    let mut settings = ClientSettings::new(variable("QUORATE_JOIN")?.split(','));
    settings.connections = Some(port::connections(&variable("METADATA_ADMIN_TOKEN")?));
    Ok(Admin::new(settings)?)
}

fn variable(name: &str) -> Result<String, String> {
    let value = env::var(name).ok().filter(|value| !value.is_empty());
    value.ok_or_else(|| format!("set {name}"))
}
