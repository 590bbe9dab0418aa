export * from './client.js';
export type { Body, Key } from './encoding.js';
export * from './errors.js';
export type { ClientOptions } from './transport.js';
export type { Metadata, Sibling, Value, WriteResult } from './value.js';
export type { WatchEvent, WatchOptions } from './watch.js';
