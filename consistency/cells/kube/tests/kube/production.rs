//! The manifest in the production guide of `quorate-raft`. The test is here to share the server.

use crate::Space;

const GUIDE: &str = include_str!("../../../../../raft-core/member/PRODUCTION.md");

#[tokio::test]
async fn the_api_server_accepts_the_manifest() {
    let Some(space) = Space::new("bank").await else {
        return;
    };
    let (_, rest) = GUIDE.split_once("```yaml\n").unwrap();
    let documents = Vec::from_iter(rest.split_once("```").unwrap().0.split("---\n"));
    let urls = [
        "/api/v1/namespaces/bank/services",
        "/apis/policy/v1/namespaces/bank/poddisruptionbudgets",
        "/apis/apps/v1/namespaces/bank/statefulsets",
    ];
    assert_eq!(documents.len(), urls.len());
    for (url, document) in urls.into_iter().zip(&documents) {
        space.apply(url, "bank", document).await.unwrap();
    }
    let misspelled = documents[2].replace("readinessProbe", "readyProbe");
    space.apply(urls[2], "bank", &misspelled).await.unwrap_err();
}
