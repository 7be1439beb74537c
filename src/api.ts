/**
 * The registry of all REST endpoints, and the request and response types that clients derive from
 * it.
 */

import { audit } from './accounts/api/audit.ts';
import { keys } from './accounts/api/keys.ts';
import { sessions } from './accounts/api/sessions.ts';
import { users } from './accounts/api/users.ts';
import { network } from './cluster/discovery/api.ts';
import { joining } from './cluster/enrolment/api.ts';
import { memberSearch, members } from './cluster/gossip/api.ts';
import { ca } from './cluster/pki/api.ts';
import { slurm } from './compat/slurm/api.ts';
import { controllers, promotion } from './controllers/api.ts';
import { backups, recoveryKey } from './controllers/backups/api.ts';
import { host, state } from './daemon/api.ts';
import { events } from './events/api.ts';
import { certificates } from './gateway/api.ts';
import { programs, upgrades } from './install/api.ts';
import { memory } from './memory/api.ts';
import { nodes } from './nodes/api.ts';
import { alerts } from './observability/alerts/api.ts';
import { disks } from './observability/disks/api.ts';
import { requests } from './observability/requests/api.ts';
import { cluster } from './observability/status/api.ts';
import type { Input, Output } from './platform/http/api/endpoint.ts';
import { policies } from './policy/api.ts';
import { pools } from './pools/api.ts';
import { services } from './services/api.ts';
import { projects } from './services/compose/api.ts';
import { failurePlans } from './services/failure-plan/api.ts';
import { grants } from './services/grants/api.ts';
import { imageUpdates } from './services/image-updates/api.ts';
import { secrets } from './services/secrets/api.ts';
import { shares } from './services/shares/api.ts';
import { volumes } from './services/volumes/api.ts';
import { files } from './tasks/api/files.ts';
import { orphans } from './tasks/api/orphans.ts';
import { tasks } from './tasks/api/tasks.ts';
import { arrays } from './tasks/arrays/api.ts';
import { taskInsights } from './tasks/insights/api.ts';
import { receipts } from './tasks/receipts/api.ts';
import { schedules } from './tasks/schedules/api.ts';
import { timeouts } from './tasks/timeouts/api.ts';
import { usage } from './tasks/usage/api.ts';
import { localReplicas } from './worker/api.ts';

/** The endpoints of every API resource. */
export const apiResources = {
  alerts,
  audit,
  backups,
  ca,
  certificates,
  cluster,
  controllers,
  disks,
  events,
  files,
  grants,
  shares,
  arrays,
  host,
  imageUpdates,
  joining,
  keys,
  localReplicas,
  members,
  memberSearch,
  memory,
  network,
  nodes,
  orphans,
  taskInsights,
  policies,
  pools,
  programs,
  projects,
  promotion,
  receipts,
  usage,
  failurePlans,
  recoveryKey,
  requests,
  schedules,
  secrets,
  services,
  sessions,
  state,
  tasks,
  timeouts,
  slurm,
  upgrades,
  users,
  volumes,
};

type Resources = typeof apiResources;
type Every = {
  [Resource in keyof Resources]: Resources[Resource][keyof Resources[Resource]];
}[keyof Resources];
// Lookup tables let the compiler resolve each type once instead of at every call site.
type Table = { readonly [It in Every as It['route']]: It };
type Inputs = { readonly [Where in keyof Table]: Input<Table[Where]> };
type Outputs = { readonly [Where in keyof Table]: Output<Table[Where]> };

/** The method and path that identify an endpoint, such as `POST /nodes/:id/drain`. */
export type Route = keyof Table;
/** The routes of the paginated list endpoints. */
export type ListRoute = Extract<Every, { readonly isPaged: true }>['route'];
export type InputOf<Where extends Route> = Inputs[Where];
export type OutputOf<Where extends Route> = Outputs[Where];
export type ItemOf<Where extends ListRoute> = Outputs[Where]['items'][number];
/** The input and output of every endpoint, by route. */
export type Api = {
  readonly [Where in Route]: { readonly input: Inputs[Where]; readonly output: Outputs[Where] };
};
