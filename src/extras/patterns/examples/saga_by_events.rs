//! A saga without a coordinator: three services (stock, bank and shipping) react to each other's
//! events.
//!
//! Start `scripts/cluster`, then run `cargo run -p ringfence-patterns --example saga_by_events`. To
//! use other endpoints, pass them as arguments. You can kill the program at any time. When you run
//! it again, the orders continue where they stopped.

use std::time::Duration;

use ringfence_client::{Client, LOCAL_ENDPOINTS};
use ringfence_patterns::{Error, Event, Expected, HandlerError, Reactions, RecordedEvent, Streams};
use serde::Deserialize;
use serde_json::json;

const TEA_IN_STOCK: i64 = 10;

#[derive(Deserialize)]
struct Order {
    amount: i64,
    price: u64,
    to: String,
}

async fn stock(shop: Streams, event: RecordedEvent, mut then: Reactions) -> Result<Reactions, HandlerError> {
    let (next, change) = match event.kind() {
        "Placed" => {
            let amount = event.data::<Order>()?.amount;
            let add = |(left, _), change: &RecordedEvent| (left + change.data::<i64>().unwrap_or(0), change.version());
            let (left, version) = shop.fold("tea", (TEA_IN_STOCK, 0), add).await?;
            then.expect("tea", Expected::Version(version));
            if left >= amount { ("Reserved", -amount) } else { ("SoldOut", 0) }
        }
        "Declined" | "Refunded" => ("Released", event.data::<Order>()?.amount),
        _ => return Ok(then),
    };
    then.append(event.stream(), Event::new(next, event.json()));
    if change != 0 {
        then.append("tea", Event::new("Changed", change));
    }
    Ok(then)
}

/// A call to a real bank would use the event's stream and version as its idempotency key.
async fn bank(event: RecordedEvent, mut then: Reactions) -> Result<Reactions, HandlerError> {
    let next = match event.kind() {
        "Reserved" if event.data::<Order>()?.price > 100 => "Declined",
        "Reserved" => "Charged",
        "Undeliverable" => "Refunded",
        _ => return Ok(then),
    };
    then.append(event.stream(), Event::new(next, event.json()));
    Ok(then)
}

async fn shipping(event: RecordedEvent, mut then: Reactions) -> Result<Reactions, HandlerError> {
    if event.kind() == "Charged" {
        let next = if event.data::<Order>()?.to == "Atlantis" { "Undeliverable" } else { "Shipped" };
        then.append(event.stream(), Event::new(next, event.json()));
    }
    Ok(then)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut endpoints: Vec<String> = std::env::args().skip(1).collect();
    if endpoints.is_empty() {
        endpoints = LOCAL_ENDPOINTS.map(String::from).into();
    }
    let shop = Streams::at(&Client::connect(endpoints).await?, "examples/shop");
    let store = shop.clone();
    let services = [
        shop.react("stock", move |event, then| stock(store.clone(), event, then)),
        shop.react("bank", bank),
        shop.react("shipping", shipping),
    ];
    let orders = [(2, 6, "Lisbon"), (1, 500, "Oslo"), (3, 9, "Atlantis"), (9, 27, "Quito")];
    for (number, (amount, price, to)) in (1..).zip(orders) {
        let order = format!("order-{number}");
        let placed = Event::new("Placed", json!({ "amount": amount, "price": price, "to": to }));
        match shop.append(&order, Expected::New, [placed]).await {
            // A conflict means that an earlier run of this program has placed the order.
            Ok(_) | Err(Error::Conflict { .. }) => println!("{order}: {}", course(&shop, &order).await?),
            Err(error) => return Err(error),
        }
    }
    for service in services {
        service.stop().await;
    }
    Ok(())
}

/// Waits until an order has ended, and lists its events.
async fn course(shop: &Streams, order: &str) -> Result<String, Error> {
    loop {
        let events = shop.read(order, 1).await?;
        let kinds: Vec<&str> = events.iter().map(|event| event.kind()).collect();
        if let [.., "Shipped" | "Released" | "SoldOut"] = kinds[..] {
            return Ok(kinds.join(", "));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
