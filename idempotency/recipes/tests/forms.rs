//! The short forms that people write first.

use anyhow::{Result, bail};
use quorate_cells::MemoryCells;
use quorate_idempotency_tokio::{Key, Once};

#[derive(Debug, PartialEq, serde::Deserialize, serde::Serialize)]
struct Receipt(u64);

async fn charge(cents: u64) -> Result<Receipt> {
    Ok(Receipt(cents))
}

#[tokio::test]
async fn work_has_its_own_result_and_error() -> Result<()> {
    let once = Once::new(MemoryCells::new());
    let key = |name| Key::new("#a", name);
    for cents in [5, 6] {
        let receipt = once.call(&key("typed")?, &(), |_| charge(cents)).await?;
        assert_eq!(receipt, Receipt(5));
    }
    once.call(&key("unit")?, &(), async |_| anyhow::Ok(()))
        .await?;
    let key = key("bail")?;
    let refused = once.call(&key, &(), async |run| {
        if !run.in_doubt() {
            bail!("no")
        }
        Ok(())
    });
    assert_eq!(
        refused.await.unwrap_err().to_string(),
        "the work failed: no"
    );
    Ok(())
}
