// Types for resolver scripts. Copy this file into your project; it needs no import.
//
//   export const merge3: Dynamo.Merge3<Cart> = (base, older, newer) => ...

/** Return this from merge3, merge or update to delete the key. */
declare const DELETE: unique symbol

/** Returns the greatest value, or the one for which `by` is greatest. Only equal values tie. */
declare function greatest<T>(values: readonly T[], by?: (value: T) => unknown): T

/**
 * Returns the fields of `merged`, plus all other fields of `values` merged one by one: a change by
 * one side is kept, and of two changes the later, so pass `[older, newer]`. Arrays are not merged
 * element by element: it throws if one side changed a field to an array and another side changed it
 * to a different value. `null` counts as such a value only if that array and the ancestor's array
 * both have elements.
 * Another spelling of the same time, or of a missing or empty value, loses to a real change.
 *
 * In `merge`, the later change is known only for the unconverted `values` with their ancestor.
 * Otherwise the greater value wins.
 */
declare function mergeFields<T extends object>(values: readonly T[], ancestor?: T, merged?: { [K in keyof T]?: Dynamo.Result<T[K]> }): T

declare namespace Dynamo {
  /** The export `valueType`: values are parsed JSON, strings or Uint8Arrays. */
  type ValueType = 'json' | 'text' | 'bytes'

  /** A value in which a Set may stand for an array, and a Map for an object. */
  type Result<T> = T extends Uint8Array ? Uint8Array
    : T extends readonly (infer E)[] ? readonly Result<E>[] | Set<Result<E>>
    : T extends object ? { [K in keyof T]: Result<T[K]> } | Map<keyof T, Result<T[keyof T]>>
    : T

  interface Sibling<T> {
    value: T
    /** The time of the write, in milliseconds since 1970. */
    time: number
    /** The content type. */
    type: string
    /** Set for a delete, whose value is the export `empty`. */
    deleted?: true
  }

  interface Location {
    keyspace: string
    /** Undefined if the key is not UTF-8. */
    key: string | undefined
  }

  interface MergeInfo<T> extends Location {
    siblings: Sibling<T>[]
    /** The value that both writers had seen, if it is known. There are then exactly two siblings. */
    ancestor: T | undefined
    /** True if the two siblings are first writes of the key. */
    isNew: boolean
  }

  interface UpdateInfo extends Location {
    /** The client's Idempotency-Key, or an id that the node generated. */
    id: string
    /** The time of the operation, in milliseconds since 1970. */
    time: number
    /** The media type of the operation, in lower case and without parameters. */
    type: string
  }

  /** The export `merge3`. `base` is undefined for a new key. If it throws, readers get all siblings. */
  type Merge3<T> = (base: T | undefined, older: T, newer: T) => Result<T> | typeof DELETE

  /**
   * A constant `merge3` with the property `validate`, which throws for an invalid value, returns nothing, and must not
   * modify it. A function declaration needs only `Merge3`, and takes the property by assignment.
   */
  type ValidatedMerge3<T> = Merge3<T> & { validate?(value: T): void | undefined }

  /** The export `merge`. If it throws, readers get all siblings. */
  type Merge<T> = (values: T[], about: MergeInfo<T>) => Result<T> | typeof DELETE

  /** The export `update`. If it throws, the client gets 422. */
  type Update<T, Operation> = (value: T | undefined, operation: Operation, about: UpdateInfo) => Result<T> | typeof DELETE
}
