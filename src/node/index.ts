// Fenced locks, leader elections, watches and keys: the Node client of Ringfence.

/// <reference lib="esnext.disposable" preserve="true" />
/// <reference types="node" preserve="true" />

export { unfenced } from "./blocks";
export {
  CampaignStatus,
  type CampaignState,
  type LeadOptions,
  type WhileLeadingOptions,
} from "./campaign";
export { Client, type Holder, type LockDecorator } from "./client";
export type { LockName } from "./decorator";
export type { Election, Leader, Term } from "./election";
export * from "./errors";
export type { Connection, Database, Execute } from "./fenced";
export type { Entry, Key, Kv, PutResult, Txn, TxnResult } from "./kv";
export { currentLock, type Lock, type Locks, type Session } from "./locks";
export type {
  Abortable,
  ClaimOptions,
  ClaimsOptions,
  ClientOptions,
  Data,
  ListOptions,
  LockOptions,
  LocksOptions,
  OnceOptions,
  Period,
  PutOptions,
  SessionOptions,
  WatchOptions,
} from "./options";
export type { Change, Delete, Put, State } from "./streams";
export * from "./txn";
export type { View, ViewOptions } from "./view";
