/** The error for a request that no leader accepted. */
import { MusterError } from '../../../lib/errors.ts';
import { printable } from '../../../lib/printable.ts';

/**
 * @param unreachable The names of the controllers that do not respond.
 * @param usesPostgres Whether the leader lease is in a PostgreSQL store.
 */
export function noLeaderError(unreachable: readonly string[], usesPostgres = false): MusterError {
  if (unreachable.length === 0 && usesPostgres) {
    return new MusterError('UNAVAILABLE', 'the cluster has no leader', {
      details:
        'all controllers are reachable, but none holds the leader lease in the PostgreSQL database; running work continues',
      suggestion:
        'check that the database is running; on a controller, `muster config show` names it under `store`, and `muster logs` has the error',
    });
  }
  if (unreachable.length === 0) {
    return new MusterError('UNAVAILABLE', 'the cluster has no leader', {
      details: 'all controllers are reachable, but none holds the leader lease',
      suggestion:
        'try again in a few seconds, or run `muster logs` on the controllers; with a PostgreSQL store, check that the database is running',
    });
  }
  return new MusterError('UNAVAILABLE', 'the cluster has no leader', {
    details: `these controllers are unreachable: ${unreachable.map((name) => printable(name)).join(', ')}; running work continues`,
    suggestion:
      'start those machines; if they are permanently lost, run `muster promote` on a remaining controller',
  });
}
