/** Exports and applies policies, pools, alert rules, and the settings of backups and replications. */

import { hash } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import type { BackupSettings } from '../../apps/backups/api.ts';
import { isShorter, retentionOf } from '../../apps/backups/model/retention.ts';
import { serviceLimits } from '../../apps/services/limits.ts';
import type { ReplicationView } from '../../apps/volumes/api.ts';
import type { PoolView } from '../../core/pools/api.ts';
import { planChange, stalePlan } from '../../domain/changes/plan.ts';
import { MusterError, reworded, toMusterError } from '../../lib/errors.ts';
import type { AlertRuleView } from '../../observability/alerts/api.ts';
import type { Documents } from './documents.ts';
import { type Kind, type Planned, requireValues, skipping } from './kind.ts';

/** Plans a change for which the controller has no plan. `read` returns the current form of `desired`. */
async function planLocally(
  name: string,
  desired: object,
  read: () => Promise<object | undefined>,
  write: () => Promise<unknown>,
): Promise<Planned> {
  const options = {
    losses: [],
    showsValues: true,
    digestOf: (text: string) => hash('sha256', text),
  };
  const planNow = async () => planChange(await read(), desired, options);
  const plan = await planNow();
  const apply = async () => {
    if ((await planNow()).plan_id !== plan.plan_id) throw stalePlan(name);
    await write();
  };
  return { ...plan, apply };
}

const byLine = (text: string) =>
  Object.fromEntries(
    text
      .trimEnd()
      .split('\n')
      .map((line, at) => [`line ${String(at + 1).padStart(3)}`, line]),
  );

export const policy: Kind<Documents['policy']> = {
  directory: 'policies',
  list: async (cli) =>
    (await cli.request('GET /policies')).map(({ name, source }) => ({
      document: { kind: 'policy', name, source },
      remove: () => cli.request('DELETE /policies/:id', { id: name }),
    })),
  async plan({ name, source }, { cli }) {
    const read = async () => {
      const stored = (await cli.request('GET /policies')).find((it) => it.name === name);
      return stored && byLine(stored.source);
    };
    const plan = await planLocally(name, byLine(source), read, () =>
      cli.request('POST /policies', { name, source }),
    );
    if (plan.action === 'keep') return plan;
    return { ...plan, notes: (await cli.request('POST /policies/test', { name, source })).notes };
  },
};

const poolFields = ({ node, trusted, state }: PoolView) => ({
  node,
  untrusted: !trusted,
  paused: state === 'paused',
});

export const pool: Kind<Documents['pool']> = {
  directory: 'pools',
  list: async (cli) =>
    (await cli.request('GET /pools'))
      .filter(({ state }) => state !== 'removing')
      .map((it) => ({
        document: { kind: 'pool', name: it.name, ...poolFields(it) },
        notes: async () => [
          `its provider and credentials stay on ${it.node}, whose owner defines them`,
        ],
        remove: () => cli.request('DELETE /pools/:id', { id: it.name }),
      })),
  async plan({ name, node, untrusted = false, paused = false }, { cli }) {
    const read = async () =>
      (await cli.request('GET /pools')).filter((it) => it.name === name).map(poolFields)[0];
    return await planLocally(name, { node, untrusted, paused }, read, async () => {
      const stored = await read();
      if (stored?.node !== node || stored.untrusted !== untrusted)
        await cli.request('POST /pools', { name, node, untrusted });
      await cli.request(`POST /pools/:id/${paused ? 'pause' : 'resume'}`, { id: name });
    });
  },
};

const ruleFields = ({ enabled, threshold, hold_ms }: AlertRuleView) => ({
  enabled,
  ...(threshold !== null && { threshold }),
  hold_ms,
});

export const alert: Kind<Documents['alert']> = {
  directory: 'alerts',
  list: async (cli) =>
    (await cli.request('GET /alerts/rules'))
      .filter((rule) => rule.is_modified)
      .map((rule) => ({
        document: { kind: 'alert', name: rule.name, ...ruleFields(rule) },
        remove: () => cli.request('DELETE /alerts/rules/:name', { name: rule.name }),
      })),
  async plan({ kind: _kind, name, ...fields }, { cli }) {
    const read = async () =>
      (await cli.request('GET /alerts/rules')).filter((it) => it.name === name).map(ruleFields)[0];
    const desired = { ...(await read()), enabled: true, ...fields };
    return await planLocally(name, desired, read, () =>
      cli.request('POST /alerts/rules/:name', { name, ...desired }),
    );
  },
};

/** A volume exists once the first replica that mounts it has been placed. */
const volumePolls = 20;
const volumePollMs = 500;

/** Repeats a request while the data that it names may still be about to appear. */
async function onceDataExists<Result>(request: () => Promise<Result>): Promise<Result> {
  for (let polls = 0; ; polls++) {
    try {
      return await request();
    } catch (error) {
      const { code, suggestion = 'restore it or start its service, and apply again' } =
        toMusterError(error);
      if (code !== 'NOT_FOUND' && code !== 'CONFLICT') throw error;
      if (polls === volumePolls) throw reworded(error, { suggestion });
    }
    await delay(volumePollMs);
  }
}

const withBackupDefaults = (fields: BackupSettings) => ({
  password_secret: 'RESTIC_PASSWORD',
  ...(fields.to.startsWith('s3:') && {
    s3_key_id_secret: 'AWS_ACCESS_KEY_ID',
    s3_key_secret: 'AWS_SECRET_ACCESS_KEY',
  }),
  ...retentionOf({}),
  stop: false,
  live: [],
  exclude: [],
  include: [],
  max_pause_ms: serviceLimits.copyPauseMsDefault,
  ...(fields.schedule !== undefined && { time_zone: 'UTC' }),
  ...fields,
});

const byRepository = (all: readonly BackupSettings[]) =>
  Object.fromEntries(all.map(({ to, ...settings }) => [to, settings]));

export const backup: Kind<Documents['backup']> = {
  directory: 'backups',
  async list(cli, skip) {
    const found = [];
    for (const id of new Set(
      (await cli.request('GET /application-backups')).map((it) => it.name),
    )) {
      const repositories = await cli
        .request('GET /applications/:id/backup-settings', { id })
        .catch(skipping(id, skip));
      if (!repositories) continue;
      found.push({
        document: { kind: 'backup' as const, name: id, repositories },
        remove: () => cli.request('DELETE /applications/:id/backup-settings', { id }),
      });
    }
    return found;
  },
  async plan({ name: id, repositories }, { cli }) {
    const find = () =>
      cli.request('GET /applications/:id/backup-settings', { id }).catch(skipping(id));
    const stored = (await find()) ?? [];
    const entries = repositories.map((fields) => {
      // The controller adds the node to a directory.
      const known = stored.find(({ to }) => `:${to}`.endsWith(`:${fields.to}`));
      const settings = withBackupDefaults({ ...fields, to: known?.to ?? fields.to });
      return {
        settings,
        isNew: !known,
        keepsFewer: known !== undefined && isShorter(settings, retentionOf(known)),
      };
    });
    const desired = entries.map(({ settings }) => settings);
    const dropped = stored.filter(({ to }) => !desired.some((it) => it.to === to));
    await requireValues(
      cli,
      desired.flatMap((it) =>
        [
          it.password_secret,
          it.s3_key_id_secret ?? [],
          it.s3_key_secret ?? [],
          it.login_secret ?? [],
        ].flat(),
      ),
    );
    const read = () => find().then((all) => all && byRepository(all));
    const plan = await planLocally(id, byRepository(desired), read, async () => {
      const saved = new Set<string>();
      for (const { settings, keepsFewer } of entries) {
        const request = { id, ...settings, accept_loss: keepsFewer };
        saved.add(
          (
            await onceDataExists(() =>
              cli.request('POST /applications/:id/backup-settings', request),
            )
          ).to,
        );
      }
      for (const { to } of dropped)
        if (!saved.has(to))
          await cli.request('DELETE /applications/:id/backup-settings', { id, to });
    });
    return {
      ...plan,
      losses: [
        ...entries.flatMap(({ settings: { to }, keepsFewer }) =>
          keepsFewer ? `older snapshots of ${id} in ${to}` : [],
        ),
        ...dropped.map(({ to }) => `the backup of ${id} to ${to}`),
      ],
      access: entries.flatMap(({ settings: { to }, isNew }) =>
        isNew && /[:/]/.test(to)
          ? { name: `repository:${to}`, description: 'a destination of backups' }
          : [],
      ),
    };
  },
};

const replicationFields = ({ to, every_ms, failover, max_pause_ms, live }: ReplicationView) => ({
  to: to ?? '',
  every_ms,
  failover,
  max_pause_ms,
  live,
});

export const replication: Kind<Documents['replication']> = {
  directory: 'replications',
  async list(cli, skip) {
    const found = [];
    for (const it of await cli.request('GET /replications')) {
      const { name: id, owner } = it;
      if (it.to === null) skip(id, new MusterError('CONFLICT', 'the node of its copy was removed'));
      else
        found.push({
          owner,
          document: { kind: 'replication' as const, name: id, ...replicationFields(it) },
          remove: () => cli.request('DELETE /applications/:id/replication', { id }),
        });
    }
    return found;
  },
  async plan({ kind: _kind, name: id, ...fields }, { cli }) {
    const find = () => cli.request('GET /applications/:id/replication', { id }).catch(skipping(id));
    const read = () => find().then((it) => it && replicationFields(it));
    const stored = await find();
    const settings = {
      ...(stored && replicationFields(stored)),
      ...fields,
      // A promotion has reversed the direction.
      to: (stored?.from === fields.to && stored.to) || fields.to,
    };
    return await planLocally(id, settings, read, () =>
      onceDataExists(() => cli.request('POST /applications/:id/replication', { id, ...settings })),
    );
  },
};
