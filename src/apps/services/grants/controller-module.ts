/** Controller module for the grants on services, volumes, secrets, shares, tasks and schedules. */

import type { Authoriser } from '../../../cluster/access/controller.ts';
import type { Grants } from '../../../cluster/accounts/controller/grants.ts';
import type { Identities } from '../../../cluster/accounts/controller/identities.ts';
import {
  accessText,
  type GrantKind,
  type GrantRecord,
  isSameResource,
  type Resource,
  scheduleResource,
  taskResource,
} from '../../../cluster/accounts/model/grants.ts';
import type { NodeDirectory } from '../../../core/nodes/controller/directory.ts';
import type { Queue } from '../../../core/tasks/controller/queue.ts';
import { findSchedule } from '../../../core/tasks/schedules/controller.ts';
import { shareRequestOf } from '../../../domain/nodes/lending-change.ts';
import { remoteAccessOf } from '../../../domain/nodes/served-shares.ts';
import { hostPathOf } from '../../../domain/nodes/shares.ts';
import { compareNames } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Owned } from '../../../lib/principals.ts';
import { isoTime } from '../../../lib/wall-time.ts';
import type { Call, ControllerModule } from '../../../platform/controller.ts';
import type { Operations } from '../../../platform/http/api/endpoint.ts';
import type { Links } from '../../../platform/link/controller/links.ts';
import { listedUsersMax, specUsers } from '../controller/spec-references.ts';
import { grants as endpoints, type GrantView } from './api.ts';
import { specFields, stopRevokedWork, type Workloads } from './controller.ts';

interface GrantsDeps extends Workloads {
  readonly access: Authoriser;
  readonly grants: Grants;
  readonly links: Pick<Links, 'request'>;
  readonly nodeDirectory: Pick<NodeDirectory, 'list'>;
  readonly identities: Pick<Identities, 'roleOfAnyOwner'>;
  readonly queue: Workloads['queue'] & Pick<Queue, 'task'>;
  /** Finds a task or a job array. Rejects with NOT_FOUND. */
  findWork(caller: Call['caller'], text: string): Promise<Owned & { readonly id: string }>;
}

export function grantsModule(deps: GrantsDeps): ControllerModule {
  return {
    // The previous controller may have failed after it stored a revocation, but before it stopped the work.
    async start() {
      await stopRevokedWork(deps, new Set(deps.grants.all.map(({ grantee }) => grantee)));
    },
    addEndpoints: (handlers) => handlers.add(endpoints, grantOperations(deps)),
  };
}

function grantOperations(deps: GrantsDeps): Operations<typeof endpoints, Call> {
  const { grants, granted, queue } = deps;

  /** Omits the grants whose resource was removed. */
  async function ofExistingResources(records: readonly GrantRecord[]) {
    const exists = async ({ resource }: GrantRecord) => {
      const { kind, name } = resource;
      if (kind === 'schedule') return deps.schedules.find(name) !== undefined;
      if (kind !== 'task') return isSameResource(resource, granted.resourceOf(kind, name));
      return (deps.arrays.find(name) ?? (await queue.task(name))) !== undefined;
    };
    const found = await Promise.all(records.map(exists));
    return records.filter((_, at) => found[at]);
  }

  /**
   * Whether a grant can be deleted. A revoked grant is kept while the grantee's work refers to the
   * resource, so that the work cannot restart.
   */
  function isObsolete(record: GrantRecord): boolean {
    if (record.offered !== null) return false;
    const { kind, name } = record.resource;
    if (kind === 'task' || kind === 'schedule') return true;
    // A share is never removed from the cluster, so a revoked grant on it is kept.
    if (kind === 'share') return false;
    const users = specUsers({ ...deps, tasks: queue.dispatcher }, specFields[kind], name);
    return !users.some(({ owner }) => owner === record.grantee);
  }

  async function find(caller: Call['caller'], kind: GrantKind, name: string): Promise<Resource> {
    if (kind === 'task') {
      const work = await deps.findWork(caller, name);
      return taskResource(work.id, work);
    }
    if (kind === 'schedule') {
      const schedule = findSchedule(deps, caller, name);
      return scheduleResource(schedule.id, schedule);
    }
    const resource = granted.resourceOf(kind, name);
    if (resource !== undefined) return resource;
    throw new MusterError('NOT_FOUND', `there is no such ${kind}`, {
      details: `no ${kind} is named ${JSON.stringify(name)}`,
      suggestion: `see: muster ${kind}s list`,
    });
  }

  /** A grant on a part of a share would not hold, because a symbolic link can lead to the rest. */
  function requireShared(name: string): void {
    const names = deps.nodeDirectory
      .list()
      .flatMap(({ lending }) => [
        ...(lending?.rules.directories ?? []),
        ...Object.keys(lending?.rules.named_directories ?? {}),
      ]);
    if (names.includes(name)) return;
    throw new MusterError('NOT_FOUND', `no node shares ${JSON.stringify(name)}`, {
      details: `shares: ${[...new Set(names)].join(', ') || 'none'}`,
      suggestion: 'name a whole share, or create it on its node: muster shares create DIR',
    });
  }

  /**
   * Returns what keeps a grantee from writing to a share: directories that belong to root, and served
   * ones without `nosuid`. On a node that is lent or offline, the launch reports the problem instead.
   * @param chown First gives the directories to this Unix account.
   */
  async function writeObstaclesOf(name: string, chown: string | undefined, caller: Call['caller']) {
    const ofRoot: string[] = [];
    const warnings: string[] = [];
    for (const { id, name: node, state, isLent, lending } of deps.nodeDirectory.list()) {
      const path = hostPathOf(lending?.rules ?? {}, name) ?? '';
      if (isLent || !lending?.rules.writable_directories?.includes(path)) continue;
      if (chown !== undefined) {
        const change = { share: { ...shareRequestOf(lending.rules, path), chown } };
        const { source, principal } = caller;
        await deps.links.request(id, 'lending_request', { change, actor: principal.actor, source });
      }
      if (state !== 'online') continue;
      const [facts] = await deps.links
        .request(id, 'path_request', { paths: [path] })
        .catch(() => []);
      if (facts?.needs_owner) ofRoot.push(`${node}:${path}`);
      const isOwnHome =
        facts?.is_home && lending.rules.served_directories?.[path]?.users?.length === 1;
      const isServed = remoteAccessOf(lending.rules, path) !== 'no' && !facts?.needs_owner;
      if (isServed && !isOwnHome && facts?.nosuid_remedy !== undefined)
        warnings.push(
          `grantees cannot write to ${path} until it is mounted nosuid, because a setuid program would give them its owner's account: on ${node}, ${facts.nosuid_remedy}`,
        );
    }
    return {
      ...(ofRoot.length > 0 && { root_directories: ofRoot }),
      ...(warnings.length > 0 && { warnings }),
    };
  }

  function stateOf(record: GrantRecord): GrantView['state'] {
    if (record.offered === null) return 'revoked';
    if (!grants.hasGrantee(record)) return 'orphaned';
    return record.accepted === record.offered ? 'active' : 'pending';
  }

  function view(record: GrantRecord): GrantView {
    const { kind, name, owner } = record.resource;
    return {
      kind,
      name,
      owner,
      grantee: record.grantee,
      access: record.offered ?? 'none',
      state: stateOf(record),
      granted_by: record.grantedBy,
      granted_at: isoTime(record.grantedAt),
    };
  }

  async function save(record: GrantRecord, commit: Call['commit']) {
    const { all } = grants;
    const removed = new Set(all).difference(new Set(await ofExistingResources(all)));
    await grants.save(record, (one) => removed.has(one) || isObsolete(one), commit);
    const stopped = await stopRevokedWork(deps, new Set([record.grantee]));
    return { ...view(record), stopped: stopped.slice(0, listedUsersMax) };
  }

  return {
    async list({ kind, name: text }, { caller }) {
      const name = kind && text !== undefined ? (await find(caller, kind, text)).name : text;
      const offered = grants.all.filter(
        ({ offered: access, resource: one }) =>
          access !== null && one.kind === (kind ?? one.kind) && one.name === (name ?? one.name),
      );
      return (await ofExistingResources(offered))
        .map(view)
        .toSorted((a, b) => compareNames(a.name, b.name) || compareNames(a.grantee, b.grantee));
    },
    async grant({ kind, name, grantee, access = 'read', chown }, { caller, commit }) {
      const resource = await find(caller, kind, name);
      deps.access.require(caller, 'grant.offer', resource);
      if (kind === 'share') requireShared(name);
      if (accessText[kind][access] === undefined) {
        throw new MusterError(
          'INVALID_ARGUMENT',
          `a ${kind} cannot be granted with ${access} access`,
          {
            details: 'the grantee could change what the owner’s workloads receive',
            suggestion: 'grant read access',
          },
        );
      }
      const writesToShare = kind === 'share' && access === 'write';
      if (chown !== undefined) {
        deps.access.require(caller, 'workload.usePrivileges');
        if (!writesToShare)
          throw new MusterError('INVALID_ARGUMENT', '--chown requires write access to a share', {
            suggestion: 'add --write, or remove --chown',
          });
      }
      const record = grants.offer(resource, grantee, access, caller.principal.actor);
      if (grants.isOwnedByGrantee(record, resource)) {
        throw new MusterError('INVALID_ARGUMENT', `${grantee} already owns the ${kind} ${name}`, {
          suggestion: 'name another user or API key',
        });
      }
      // Acceptance guards against a resource under a misleading name, but another user's task needs its id.
      // Starting another user's schedule gives that user nothing.
      const isAccepted =
        kind === 'task' || kind === 'schedule' || deps.access.may(caller, 'grant.skipAcceptance');
      const obstacles = writesToShare && (await writeObstaclesOf(name, chown, caller));
      const change = await save(isAccepted ? { ...record, accepted: access } : record, commit);
      return { ...change, ...obstacles };
    },
    async accept({ kind, name }, { caller, commit }) {
      const resource = await find(caller, kind, name);
      const { actor } = caller.principal;
      const record = grants.find(resource, actor);
      if (!record?.offered || !grants.hasGrantee(record)) throw noSuchGrant(resource, actor);
      const details = `${record.offered} access from ${resource.owner}`;
      return await save(
        { ...record, accepted: record.offered },
        commit.withAuditFields({ details }),
      );
    },
    async revoke({ kind, name, grantee }, { caller, commit }) {
      const resource = await find(caller, kind, name);
      const record = grants.find(resource, grantee);
      const holder = record && grants.hasGrantee(record) ? grantee : undefined;
      deps.access.require(caller, 'grant.revoke', { ...resource, grantee: holder });
      if (record === undefined) throw noSuchGrant(resource, grantee);
      return await save({ ...record, offered: null, accepted: null }, commit);
    },
  };
}

function noSuchGrant({ kind, name }: Resource, grantee: string): MusterError {
  return new MusterError('NOT_FOUND', `${grantee} has no grant on the ${kind} ${name}`, {
    suggestion: `see: muster ${kind}s list-grants ${name}`,
  });
}
