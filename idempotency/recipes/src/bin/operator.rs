//! Shows locks and keys in doubt. `operator URL NAME TOKEN` also revokes or frees one.
use quorate_idempotency_tokio::{Once, Resolution};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let [url, target, number] = [1, 2, 3].map(|at| std::env::args().nth(at).unwrap_or_default());
    let is_target = |name: &str, token: u64| name == target && number.parse() == Ok(token);
    let cells = quorate_cells_sqlx::PgCells::new(sqlx::PgPool::connect(&url).await?);
    let leases = quorate_leases_tokio::Leases::new(cells.clone());
    let once = Once::new(cells.clone());
    let mut held = leases.list(&cells);
    let mut doubts = once.in_doubt(&cells);
    while let Some((name, holder)) = held.next().await? {
        println!("{name}: {holder}");
        if is_target(&name, holder.token.0) {
            leases.revoke(&name, holder.token).await?;
        }
    }
    while let Some((key, token)) = doubts.next().await? {
        println!("in doubt: {} of {}, {token}", key.name(), key.scope());
        if is_target(key.name(), token.0) {
            once.resolve(&key, token, Resolution::NotDone).await?;
        }
    }
    Ok(())
}
