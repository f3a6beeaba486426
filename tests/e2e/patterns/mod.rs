//! The patterns against real members.

pub mod gateway;
mod gateway_failures;
mod gateway_rules;
mod long_lists;
mod sagas;
mod sagas_bad_days;
mod sagas_books;
mod sagas_fleet;
mod sagas_format_2;
mod sagas_over_http;
mod sagas_stuck;
mod sagas_working_day;
mod shards;
mod shards_command;
mod shop;
mod step_service;
mod streams;
mod streams_command;
mod upstreams;
mod view;
