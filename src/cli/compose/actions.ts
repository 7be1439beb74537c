/** Handlers for `muster projects`. */
import type { ProjectView } from '../../apps/compose/api.ts';
import type { ServiceView } from '../../apps/services/api.ts';
import type { MusterClient } from '../../client/muster-client.ts';
import { stopProjectAndWait } from '../../client/services.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { type Cli, listing } from '../cli.ts';
import { confirm } from '../prompt.ts';
import { ago, columnsOf, columnsWithin, sparseViewOf } from '../render/column.ts';
import { ready, state, stateTones } from '../services/columns.ts';
import {
  noteAccessWithoutMdns,
  untilSettled,
  withAddress,
  withInterruptNote,
} from '../services/deployment.ts';
import { printReplicaLogs } from '../services/replica-logs.ts';
import type { LogOptions } from '../tasks/log-history.ts';
import { untilSucceeded } from '../volumes/operations.ts';

type Arguments = readonly string[];
type ProjectServiceView = ProjectView['services'][number];

const listed = (names: readonly string[]) => names.join(', ') || null;

const fields = {
  name: {},
  state: { tone: (it: ProjectView) => stateTones[it.state] },
  node: {},
  services: {
    value: (it: ProjectView) => listed(it.services.map(({ key }) => key)),
    mayShrink: true,
  },
  deployed_at: { title: 'deployed', as: ago },
};

const projectView = sparseViewOf<ProjectView>('name', {
  ...fields,
  volumes: { value: (it) => listed(it.volumes.map(({ name }) => name)) },
  bind_volumes: { title: 'bind mounts', value: (it) => listed(it.bind_volumes) },
  secrets: { value: (it) => listed(it.secrets) },
  access: { value: (it) => listed(it.access) },
  owner: {},
  created_at: { title: 'created', as: ago },
});

const serviceColumns = [
  ...columnsOf<ProjectServiceView>({ key: { title: 'service' } }),
  ...columnsWithin(
    (it: ProjectServiceView) => it.service,
    columnsOf<ServiceView>({
      name: {},
      state,
      ready,
      url: {},
      address: { value: (it) => it.address ?? null },
      reason: { mayShrink: true },
    }),
  ),
];

export const listProjects = listing(
  { id: (it: ProjectView) => it.name, columns: columnsOf<ProjectView>(fields) },
  async (cli) => (await cli.client()).all('GET /projects'),
  'no projects; try: muster deploy -f compose.yaml',
);

export async function printProject(cli: Cli, project: ProjectView): Promise<void> {
  await cli.showOne(projectView, project);
  if (cli.format !== 'table' || cli.quiet || project.services.length === 0) return;
  const { renderTable } = await import('../render/table.ts');
  await cli.out.write(
    `\n${renderTable(serviceColumns, project.services, { paint: cli.paint, width: cli.out.columns })}`,
  );
}

export async function showProject(cli: Cli, [id = '']: Arguments): Promise<void> {
  await printProject(cli, await cli.request('GET /projects/:id', { id }));
  await (await import('../volumes/transfer-actions.ts')).showProtection(cli, id);
}

/**
 * Waits until the services are ready or one of them has failed, and prints the project.
 * @returns The exit status.
 */
export function showUntilReady(
  cli: Cli,
  client: MusterClient,
  first: ProjectView,
  keys = first.services.map(({ key }) => key),
): Promise<number> {
  return withInterruptNote(
    cli,
    `muster: stopped waiting, but the services are still starting; see muster projects show ${first.name}`,
    () => pollUntilReady(cli, client, first, keys),
  );
}

async function pollUntilReady(
  cli: Cli,
  client: MusterClient,
  first: ProjectView,
  keys: readonly string[],
): Promise<number> {
  const { project, problems } = await untilSettled(cli, first, keys, () =>
    client.request('GET /projects/:id', { id: first.name }),
  );
  const services = await Promise.all(
    project.services.map(async ({ key, service }) => ({
      key,
      service: await withAddress(client, service),
    })),
  );
  await printProject(cli, { ...project, services });
  for (const { service } of services) await noteAccessWithoutMdns(cli, service);
  for (const problem of problems) await cli.note(printable(`muster: ${problem}`));
  if (problems.length > 0) await cli.note(`muster: see muster projects logs ${project.name}`);
  return problems.length === 0 ? 0 : 1;
}

export async function startProject(cli: Cli, [id = '']: Arguments): Promise<number> {
  const client = await cli.client();
  return await showUntilReady(
    cli,
    client,
    await client.request('POST /projects/:id/start', { id }),
  );
}

export async function restartProject(cli: Cli, [id = '']: Arguments): Promise<number> {
  const client = await cli.client();
  return await showUntilReady(
    cli,
    client,
    await client.request('POST /projects/:id/restart', { id }),
  );
}

export async function stopProject(cli: Cli, [id = '']: Arguments): Promise<void> {
  await printProject(cli, await stopProjectAndWait(await cli.client(), id));
}

export async function removeProject(
  cli: Cli,
  [id = '']: Arguments,
  { yes, volumes: withData = false }: { readonly yes?: boolean; readonly volumes?: boolean },
): Promise<number> {
  const client = await cli.client();
  const project = await client.request('GET /projects/:id', { id });
  const { services, volumes, bind_volumes: binds } = project;
  const data = listed(volumes.flatMap(({ name, is_copy }) => (is_copy ? [] : name)));
  const deletion = withData && data !== null ? `, and delete the data in ${data}` : '';
  const question = `Permanently remove the project ${id} and its ${services.length} services${deletion}?`;
  if (!yes && !(await confirm(cli, question, true))) return 1;
  const removal = await client.request('DELETE /projects/:id', { id, volumes: withData });
  await untilSucceeded(cli, removal.id);
  const remaining = volumes.filter(({ is_copy }) => !is_copy && !withData);
  await cli.showRemoved('project', projectView, {
    ...project,
    state: 'stopped',
    services: [],
    volumes: remaining,
  });
  if (!withData && data !== null)
    await cli.note('muster: the volumes remain; to delete one, run: muster volumes remove NAME');
  for (const name of binds)
    await cli.note(
      `muster: the data of a bind mount remains; to delete it, run: muster volumes remove ${name}`,
    );
  return 0;
}

export async function projectLogs(
  cli: Cli,
  [id = '', ...keys]: Arguments,
  options: LogOptions,
): Promise<void> {
  const client = await cli.client();
  await printReplicaLogs(cli, options, async () => {
    const { services } = await client.request('GET /projects/:id', { id });
    const unknown = keys.find((wanted) => !services.some(({ key }) => key === wanted));
    if (unknown !== undefined) {
      throw new MusterError('NOT_FOUND', `the project ${id} has no service ${unknown}`, {
        details: `its services: ${listed(services.map(({ key }) => key))}`,
      });
    }
    const chosen = services.filter(({ key }) => keys.length === 0 || keys.includes(key));
    const width = Math.max(...chosen.map(({ key }) => key.length));
    return chosen.map(({ key, service }) => ({ service, name: key.padEnd(width) }));
  });
}
