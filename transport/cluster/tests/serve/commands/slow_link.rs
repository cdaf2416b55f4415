//! Downloads that take longer than the default of `--timeout`.

use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use crate::serve::support::{directory, single};

/// Returns the address of a relay that passes at most 10 kB of each answer in a second.
async fn throttle(node: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (mut requests, mut to_client) = client.into_split();
            let (mut answers, mut to_node) = TcpStream::connect(&node).await.unwrap().into_split();
            tokio::spawn(async move { copy(&mut requests, &mut to_node).await });
            tokio::spawn(async move {
                let mut piece = [0; 1_000];
                while let Ok(bytes @ 1..) = answers.read(&mut piece).await
                    && to_client.write_all(&piece[..bytes]).await.is_ok()
                {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            });
        }
    });
    address
}

#[tokio::test]
#[ignore = "slow"]
async fn a_download_goes_on_unless_it_was_given_a_deadline() {
    let dir = directory();
    let node = single(dir.path()).await;
    let value = "x".repeat(115_000);
    node.http.put("/v1/kv/large", value.clone()).await.ok();
    let relay = throttle(node.http.address().to_owned()).await;
    let ends = async |arguments: &str, code| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
        command
            .args(arguments.split(' '))
            .args(["--server", &relay]);
        let output = command.kill_on_drop(true).output().await.unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{arguments}: {error}");
        let has_value = String::from_utf8_lossy(&output.stdout).contains(&value);
        assert_eq!(has_value, code == 0, "{arguments}");
    };
    tokio::join!(
        ends("kv get large", 0),
        ends("kv list", 0),
        ends("kv get large --timeout 2", 3),
        ends("kv --timeout 2 list", 3),
        // The timeout of a backup is for a silence.
        ends("backup - --timeout 10", 0),
    );
}
