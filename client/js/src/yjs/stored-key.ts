import type { Client } from '../client.js';
import type { Key } from '../encoding.js';
import { DynamoError } from '../errors.js';
import type { GetOptions, OperationOptions } from '../options.js';
import { UndecidedError } from '../outcomes.js';
import type { Value } from '../value.js';

/** Browsers allow 64 KiB for all keepalive requests of a page together. Cursors need some of that. */
const MAX_KEEPALIVE_BYTES = 60 * 1024;

export class DocumentDeleted extends DynamoError {
  constructor() {
    super('not_found', 'the document was deleted or has expired', 404);
  }
}

/** The requests for the key of a document. */
export class StoredKey {
  /** Allows storing the document although its key was deleted. */
  recreating: boolean;

  constructor(
    readonly client: Client,
    readonly keyspace: string,
    readonly key: Key,
    recreate: boolean,
  ) {
    this.recreating = recreate;
  }

  /**
   * Returns the state of the key, or undefined if it still has `etag`. It throws DocumentDeleted if the key
   * has a tombstone, or has no value although `wasStored`: tombstones are collected, and local copies stay.
   */
  async read(etag: string | undefined, wasStored: boolean, options: GetOptions): Promise<Value | undefined> {
    const { client, keyspace, key } = this;
    const isDeleted = (value: Value) => !value.found && !this.recreating && (value.deleted || wasStored);
    // The first read also works while primaries are down, but only they can confirm a delete.
    const value = await client.getIfChanged(keyspace, key, etag, options);
    if (!value || !isDeleted(value)) return value;
    const confirmed = await client.get(keyspace, key, { ...options, sloppy: false });
    if (isDeleted(confirmed)) throw new DocumentDeleted();
    return confirmed;
  }

  /** Merges an update into the key. If that has no value, it creates it, or with `ifExists` throws DocumentDeleted. */
  async write(update: Uint8Array, options: OperationOptions): Promise<void> {
    const { client, keyspace, key } = this;
    const keepalive = options.keepalive && update.length <= MAX_KEEPALIVE_BYTES;
    try {
      await client.apply(keyspace, key, update, { ...options, keepalive, contentType: 'application/octet-stream' });
    } catch (thrown) {
      // Repeating an update is harmless, so it does not matter whether a failed write was applied.
      const error = thrown instanceof UndecidedError ? thrown.cause : thrown;
      const hasNoValue = error instanceof DynamoError && error.code === 'precondition_failed';
      throw hasNoValue ? new DocumentDeleted() : error;
    }
  }
}
