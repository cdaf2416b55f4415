use quorate_cells::SwapIn;
use quorate_idempotency_http::{Attempt, RecordError};
use tonic::{Response, metadata::MetadataMap};

/// The `attempt` is in the extensions of the request. The caller commits the `transaction`.
async fn paid<T, M>(
    attempt: &Attempt,
    cells: &impl SwapIn<T>,
    transaction: &mut T,
    (receipt, encoded): (M, &[u8]),
) -> Result<Response<M>, RecordError> {
    let metadata = MetadataMap::new();
    let recorded = attempt
        .record_grpc_in(cells, transaction, metadata.as_ref(), encoded)
        .await?;
    Ok(Response::from_parts(metadata, receipt, recorded))
}
