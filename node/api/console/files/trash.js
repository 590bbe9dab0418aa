// Deleted keyspaces that can still be restored.
import { call, may, Problem } from './api.js';
import { h, button, panel, table, act, say, since, duration, reload } from './ui.js';
import { confirm, sure } from './confirm.js';

/** @param {Api.Trash} trash */
export function trashPanel(trash) {
  const note = trash.disabled
    ? `Deleting a keyspace is permanent: ${trash.disabled}.`
    : `A deleted keyspace stays in the trash for ${duration(trash.retention_seconds)}, or until a disk needs the space.`;
  if (!trash.keyspaces.length) return h('p.soft', note);
  const columns = [['Name'], ['Generation', 'num'], ['Deleted'], ['', 'num']];
  const rows = trash.keyspaces.map((k) => [
    h('b', k.name),
    String(k.generation),
    k.held ? 'Held: created and deleted concurrently' : since(k.dropped_at),
    k.restoring ? 'Undelete is waiting for all nodes' : may('admin') ? actions(k) : '',
  ]);
  return panel('Trash', table('Trash', columns, rows), h('p.soft', note));
}

/** @param {Api.TrashedKeyspace} k */
function actions({ name, generation }) {
  const undelete = async () => {
    const path = `/v1/keyspaces/${name}/undelete?generation=${generation}`;
    try {
      await call('POST', path, { timeout: 30_000 });
    } catch (e) {
      if (!(e instanceof Problem) || !e.detail.includes('--accept-data-loss')) throw e;
      if (!(await confirm(`Undelete ${name}`, `${e.message}.`, 'Undelete anyway'))) return;
      await call('POST', `${path}&accept_data_loss=true`, { timeout: 30_000 });
    }
    say(`Keyspace ${name} restored.`);
    reload();
  };
  const purge = async () => {
    await call('DELETE', `/v1/keyspaces/${name}?purge=true&generation=${generation}`, { timeout: 30_000 });
    say(`Keyspace ${name} purged.`);
    reload();
  };
  return h(
    'span',
    button('Undelete', act(undelete), { 'aria-label': `Undelete ${name}, generation ${generation}` }),
    ' ',
    sure('Purge', `Generation ${generation} of ${name} is erased from all nodes.`, `Purge ${name} permanently?`, purge),
  );
}
