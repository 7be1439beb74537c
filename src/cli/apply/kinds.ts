/** The implementation of each kind of document. */
import type { Documents, KindName } from './documents.ts';
import type { Kind } from './kind.ts';
import { project } from './projects.ts';
import { alert, backup, policy, pool, replication } from './settings.ts';
import { schedule, service } from './workloads.ts';

export const kinds: Readonly<Record<KindName, Kind<Documents[KindName]>>> = {
  policy,
  pool,
  alert,
  project,
  service,
  schedule,
  backup,
  replication,
};
