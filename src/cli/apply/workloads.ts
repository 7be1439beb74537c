/** Exports and applies services and schedules. */

import { isDeepStrictEqual } from 'node:util';
import { type AccessContext, outsideAccessOf } from '../../apps/compose/model/access.ts';
import { defaultGatewaySettings } from '../../apps/gateway/model/settings.ts';
import { unapproved } from '../../domain/changes/allow.ts';
import type { ChangePlan } from '../../domain/changes/plan.ts';
import type { TaskSpec } from '../../domain/tasks/spec.ts';
import { blobsOf } from '../../domain/tasks/storage-spec.ts';
import { MusterError } from '../../lib/errors.ts';
import { valueFields } from '../plan.ts';
import { untilApplied } from '../volumes/operations.ts';
import { looksSecret } from './credentials.ts';
import type { Documents } from './documents.ts';
import { restoreUploads, variablesBeside } from './files.ts';
import { type Kind, otherOwners, type PlanContext, requireValues, skipping } from './kind.ts';

type Workload = Pick<Documents['service'], 'spec' | 'withheld'>;

/** The wire type is a read-only TaskSpec. */
const asSpec = (spec: Workload['spec']) => spec as TaskSpec;

function withoutCredentials({ env, ...spec }: Workload['spec']): Workload {
  const all = Object.entries(env ?? {});
  const variables = all.filter((entry) => looksSecret(...entry)).map(([name]) => name);
  const shown = Object.fromEntries(all.filter(([name]) => !variables.includes(name)));
  return {
    spec: { ...spec, ...(env && { env: shown }) },
    ...(variables.length > 0 && { withheld: { variables } }),
  };
}

/** Restores what the export omitted. Throws with everything that is missing. */
async function completed(
  { spec, withheld }: Workload,
  stored: Workload['spec'] | undefined,
  context: PlanContext,
) {
  const local = variablesBeside(context.path);
  const env = { ...spec.env };
  const missing: string[] = [];
  for (const name of withheld?.variables ?? []) {
    const value = env[name] ?? local.values.get(name) ?? stored?.env?.[name];
    if (value === undefined) missing.push(local.describe(name));
    else env[name] = value;
  }
  const known = new Set(stored && blobsOf(asSpec(stored)).map(({ sha256 }) => sha256));
  const uploads = blobsOf(asSpec(spec)).filter(({ sha256 }) => !known.has(sha256));
  missing.push(...(await restoreUploads(context, uploads)));
  const secrets = Object.keys(spec.secrets ?? {}).filter((name) => !stored?.secrets?.[name]);
  await requireValues(context.cli, secrets, missing);
  return withheld ? { ...spec, env } : spec;
}

/** Like a Compose file, a document gets privileges and new access to the node only with approval. */
async function newAccess(
  plan: ChangePlan,
  spec: Workload['spec'],
  stored: Workload['spec'] | undefined,
  { cli }: PlanContext,
) {
  if (plan.action === 'keep') return [];
  const other = await otherOwners(cli);
  const changes = (field: keyof typeof spec) =>
    spec[field] && !isDeepStrictEqual(spec[field], stored?.[field]);
  const existing = {
    secret: changes('secrets') ? await cli.request('GET /secrets') : [],
    volume: changes('volumes') ? await cli.request('GET /volumes') : [],
    service: changes('links') ? await (await cli.client()).all('GET /services') : [],
  };
  const context: AccessContext = {
    isOutside: (kind, name) =>
      existing[kind].some(
        (it) => it.name === name && (kind !== 'service' || other(it.owner) !== undefined),
      ),
  };
  const current = stored ? outsideAccessOf(asSpec(stored), context) : [];
  return unapproved(
    outsideAccessOf(asSpec(spec), context),
    current.map(({ name }) => name),
  );
}

const consentTo = ({ plan_id, losses }: ChangePlan) => ({ plan_id, confirmed_losses: losses });

export const service: Kind<Documents['service']> = {
  directory: 'services',
  async list(cli, skip) {
    const found = [];
    for (const { name: id, project, owner } of await (await cli.client()).all('GET /services')) {
      if (project !== null) continue;
      const definition = await cli
        .request('GET /services/:id/definition', { id })
        .catch(skipping(id, skip));
      if (definition === undefined) continue;
      found.push({
        owner,
        document: {
          kind: 'service' as const,
          ...definition,
          ...withoutCredentials(definition.spec),
        },
        uploads: blobsOf(asSpec(definition.spec)),
        remove: () => cli.request('DELETE /services/:id', { id }),
      });
    }
    return found;
  },
  async plan(document, context) {
    const { cli, flags } = context;
    const { kind: _kind, withheld: _withheld, ...definition } = document;
    const id = definition.name;
    const stored = await cli.request('GET /services/:id/definition', { id }).catch(skipping(id));
    const request = {
      // The API keeps the settings that a request omits, but a document is complete.
      ...defaultGatewaySettings,
      auth: definition.models?.length ? {} : null,
      replicas: 1,
      each_node: false,
      per_replica_volumes: false,
      ...definition,
      spec: await completed(document, stored?.spec, context),
      pull: false,
      skip_backup: flags.skipBackup,
      allow: flags.allow ?? [],
    };
    const plan = await cli.request('POST /services/plan', { ...request, ...valueFields(cli) });
    return {
      ...plan,
      access: await newAccess(plan, request.spec, stored?.spec, context),
      apply: async () =>
        untilApplied(cli, await cli.request('POST /services', { ...request, ...consentTo(plan) })),
    };
  },
};

export const schedule: Kind<Documents['schedule']> = {
  directory: 'schedules',
  async list(cli, skip) {
    const definitions = await cli.request('GET /schedules/definitions');
    const all = await (await cli.client()).all('GET /schedules');
    for (const { id, owner } of all) {
      if (!definitions.some((one) => one.id === id))
        skip(id, new MusterError('PERMISSION_DENIED', `it belongs to ${owner}`));
    }
    return definitions.map(({ id, spec: { name = id, ...spec }, ...timing }) => ({
      owner: all.find((it) => it.id === id)?.owner,
      document: { kind: 'schedule', name, ...timing, ...withoutCredentials(spec) },
      uploads: blobsOf(asSpec(spec)),
      remove: () => cli.request('DELETE /schedules/:id', { id }),
    }));
  },
  async plan(document, context) {
    const { cli } = context;
    const { kind: _kind, withheld: _withheld, name, ...definition } = document;
    const stored = (await cli.request('GET /schedules/definitions')).find(
      ({ spec }) => spec.name === name,
    );
    const request = {
      ...definition,
      spec: { ...(await completed(document, stored?.spec, context)), name },
    };
    const plan = await cli.request('POST /schedules/plan', { ...request, ...valueFields(cli) });
    return {
      ...plan,
      access: await newAccess(plan, request.spec, stored?.spec, context),
      apply: () => cli.request('POST /schedules', { ...request, ...consentTo(plan) }),
    };
  },
};
