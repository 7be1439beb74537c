/** Checks that a machine can be one of several controllers. */
import { MusterError } from '../../lib/errors.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import { version } from '../../lib/version.ts';
import { checkSocketPaths } from './etcd-member.ts';
import { checkDisk, selectEtcd } from './etcd-program.ts';
import type { ControllerRequirements } from './model/link-messages.ts';

interface Machine {
  readonly home: string;
  readonly nodeId: string;
  readonly clock: Clock;
}

/** Checks this machine, and returns what other controllers must match. */
export async function checkMachine(
  { home, nodeId, clock }: Machine,
  usesPostgres: boolean,
  neededEtcd?: string,
): Promise<ControllerRequirements> {
  if (usesPostgres) return { version, etcd_version: null };
  checkSocketPaths(home, nodeId);
  await checkDisk(home, clock);
  return { version, etcd_version: await selectEtcd(home, neededEtcd) };
}

/** Rejects with UNSATISFIABLE unless this machine matches the leader. */
export async function checkMatchesLeader(
  machine: Machine,
  usesPostgres: boolean,
  leader: ControllerRequirements,
): Promise<void> {
  if (leader.version !== version) {
    throw new MusterError('UNSATISFIABLE', 'it runs another version of Muster', {
      details: `the node runs ${version}, and the leader runs ${leader.version}`,
      suggestion: 'upgrade the older one: muster upgrade',
    });
  }
  if (usesPostgres !== (leader.etcd_version === null)) {
    throw new MusterError('UNSATISFIABLE', 'its `store` setting differs from the leader’s', {
      details: `the leader uses ${usesPostgres ? 'SQLite' : 'PostgreSQL'}`,
      suggestion: 'set `store` (MUSTER_STORE) as on the leader, and restart the node',
    });
  }
  await checkMachine(machine, usesPostgres, leader.etcd_version ?? undefined);
}
