//! Keys and jobs, and refusals of the server that are not about permissions.

use std::convert::Infallible;
use std::time::Duration;

use http::{Request, Response};
use k8s_openapi::api::core::v1::Namespace;
use kube::Api;
use kube::api::{DeleteParams, ListParams};
use kube::core::Status;
use quorate_cells::{CellError, CellStore, Swap, WriteId};
use quorate_idempotency_http::IdempotencyLayer;
use quorate_idempotency_tokio::{Key, Once, Schedule, Work};
use quorate_test_kit::{eventually, soon};
use tower::{Layer as _, ServiceExt as _, service_fn};

use crate::{Space, write};

const DAY: Duration = Duration::from_hours(24);

#[tokio::test]
async fn keys_and_jobs_are_refused_before_their_work_runs() {
    let Some(space) = Space::new("keys").await else {
        return;
    };
    let cells = &space.cells;
    let once = Once::new(cells.clone());
    let key = Key::new("#mail", "a").unwrap();
    let work = async |_| -> Result<(), Infallible> { panic!("the work ran") };
    // This job would write nothing that expires before its next slot.
    let daily = Schedule::from(DAY).catch_up(false);
    let job = once.every("job", daily, Work::AtMostOnce, work);
    let Err(of_job) = soon("the refusal of the job", job).await;
    let of_call = once.call(&key, &(), work).await.unwrap_err();
    let mut errors = vec![of_job.to_string(), of_call.to_string()];
    for swap in [
        Swap::new("idempotency/1/#/a", None, ""),
        Swap::new("other", None, "").keep_for(DAY),
    ] {
        errors.push(cells.swap(&swap).await.unwrap_err().to_string());
    }
    for error in errors {
        assert!(error.contains("never deletes a Lease object"), "{error}");
    }

    let layer = IdempotencyLayer::new(cells.clone(), |_| Some("ann".into()));
    for layer in [layer.clone(), layer.fail_open()] {
        let handler = service_fn(async |_| Ok::<_, Infallible>(Response::new(String::new())));
        let request = Request::post("/").header("idempotency-key", "a");
        let answer = layer
            .layer(handler)
            .oneshot(request.body(String::new()).unwrap());
        assert_eq!(answer.await.unwrap().status(), 503);
    }
    let objects = space.objects.list(&ListParams::default()).await.unwrap();
    assert_eq!(objects.items, []);

    for name in ["lease/schedule/job", "lease/idempotency/a"] {
        write(cells, &Swap::new(name, None, "")).await;
    }
}

#[tokio::test]
async fn a_terminating_namespace_is_not_blamed_on_the_role() {
    let Some(space) = Space::new("ending").await else {
        return;
    };
    let all = Api::<Namespace>::all(space.client.clone());
    all.delete(space.name, &DeleteParams::default())
        .await
        .unwrap();
    let error = eventually("the refusal", async || {
        let swap = Swap::new(format!("{:?}", WriteId::random()), None, "");
        space.cells.swap(&swap).await.err()
    })
    .await;
    let message = error.to_string();
    assert!(error.is_permanent(), "{message}");
    assert_eq!(message.matches("being terminated").count(), 1, "{message}");
    assert!(!message.contains("Role"), "{message}");
    let CellError::Unknown(cause) = error else {
        panic!("{message}")
    };
    assert!(cause.source().unwrap().is::<Status>());
}
