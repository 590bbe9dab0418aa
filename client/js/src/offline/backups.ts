// What the header X-Dynamo-Backup says about a keyspace. All times are the cluster's.

/** A backup that has been restored. */
interface Origin {
  /** The era that it has copied. */
  era: string;
  started: number;
  /** True if the cluster has gone back to its own backup, and so has given up the later writes on purpose. */
  isRollback: boolean;
}

export interface Backups {
  /** Identifies the life of the keyspace between two restores. */
  era: string;
  now: number;
  /** The start of the last complete backup, or 0. */
  last: number;
  /** The time of the latest write that a restore may have brought. */
  restored: number;
  /** The backup from which the era was restored, then that from which the backup's era was, and so on. */
  origins: Origin[];
}

/** A moment at which the store had a value. */
export interface Moment {
  era: string;
  at: number;
}

/** Exceeds the difference between the clocks of two nodes, and the margin of a restored keyspace's horizon. */
const MARGIN_MS = 7000;

/** Returns undefined if a proxy has removed the header. */
export function parseBackups(header: string | null): Backups | undefined {
  const fields = new URLSearchParams(header ?? '');
  const number = (name: string) => Number(fields.get(name)) || 0;
  const [era, now] = [fields.get('era'), number('now')];
  if (!era || !now) return undefined;
  const origins = fields.getAll('from').map((text) => {
    const [era = '', started, flag] = text.split('.');
    return { era, started: Number(started), isRollback: flag === 'rollback' };
  });
  return { era, now, last: number('backup'), restored: number('restored'), origins };
}

/** Tells what the restores since a moment may have done to the writes up to it. */
export function fateOf({ era, at }: Moment, backups: Backups): 'intact' | 'lost' | 'rolledBack' {
  const { origins } = backups;
  // An era that no backup has copied came after the oldest of them, unless that is too old to name its era.
  const own = origins.find((origin) => origin.era === era);
  const origin = own ?? origins.at(-1);
  if (era === backups.era || !origin) return 'intact';
  if ((own ?? origins[0])?.isRollback) return at < origin.started ? 'intact' : 'rolledBack';
  return at + MARGIN_MS < origin.started ? 'intact' : 'lost';
}

/** Reports whether no restored backup can have a change that was first sent at this time. */
export const isAfterBackup = (time: number, { restored }: Backups): boolean => time > restored + MARGIN_MS;
