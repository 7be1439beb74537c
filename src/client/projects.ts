/** The operations on Compose projects that take several requests. The CLI and the console share them. */
import type { ProjectPlanView, ProjectView } from '../apps/compose/api.ts';
import type { ChangePlan } from '../domain/changes/plan.ts';
import { MusterError } from '../lib/errors.ts';
import type { MusterClient } from './muster-client.ts';
import { stoppingReplicas, untilReplicasExit } from './services.ts';

type Client = Pick<MusterClient, 'request'>;

/** Stops a project, and waits for its replicas to end unless their nodes are offline. */
export async function stopProjectAndWait(client: Client, id: string): Promise<ProjectView> {
  await client.request('POST /projects/:id/stop', { id });
  return await untilReplicasExit(
    client,
    () => client.request('GET /projects/:id', { id }),
    ({ services }) => services.flatMap(({ service }) => stoppingReplicas(service)),
  );
}

/**
 * Stops and removes a project, and returns it with the volumes that remain.
 * @param withData Also delete the project's volumes.
 */
export async function deleteProject(
  client: Client,
  id: string,
  withData: boolean,
): Promise<ProjectView> {
  await stopProjectAndWait(client, id);
  const removed = await client.request('DELETE /projects/:id', { id });
  for (const { name, is_copy } of removed.volumes) {
    if (is_copy) await deleteCopy(client, name);
    else if (withData) await client.request('DELETE /volumes/:id', { id: name });
  }
  return { ...removed, volumes: withData ? [] : removed.volumes.filter(({ is_copy }) => !is_copy) };
}

const backupPollMs = 250;

/**
 * Backs up a project before newer images can migrate its data. Resolves with the command that undoes the
 * update, or with null if the project has no backup or the plan replaces no service.
 */
export async function backUpBeforeUpdate(
  client: Client,
  {
    name: id,
    services,
  }: { readonly name: string; readonly services: readonly { readonly action: string }[] },
): Promise<string | null> {
  const find = async () =>
    (await client.request('GET /volume-backups')).find(
      ({ name, kind }) => name === id && kind === 'project',
    );
  if (!services.some(({ action }) => action === 'update') || !(await find())) return null;
  let operation = await client.request('POST /volumes/:id/backup', { id });
  while (operation.state === 'running') {
    await new Promise((resolve) => setTimeout(resolve, backupPollMs));
    operation = await client.request('GET /volume-operations/:id', { id: operation.id });
  }
  if (operation.error === null)
    return `muster restore ${id} --snapshot ${(await find())?.snapshot ?? 'latest'}`;
  throw new MusterError('CONFLICT', `${id} was not updated, because its backup failed`, {
    details: operation.error,
    suggestion: 'repair the backup, or update without one by passing --skip-backup',
  });
}

/**
 * Like `backUpBeforeUpdate`, for the project of one service.
 * @param saved The projects that this command has backed up. A second snapshot would have half of the update.
 */
export async function backUpBeforeServiceUpdate(
  client: Client,
  id: string,
  plan: Pick<ChangePlan, 'action'>,
  saved = new Set<string>(),
): Promise<string | null> {
  const { project } = await client.request('GET /services/:id', { id });
  if (project === null || saved.has(project)) return null;
  const undo = await backUpBeforeUpdate(client, { name: project, services: [plan] });
  if (undo !== null) saved.add(project);
  return undo;
}

/** Deletes the copies of directories that a deployment has replaced. */
export async function deleteUnusedCopies(
  client: Client,
  { plan, project }: { readonly plan: ProjectPlanView; readonly project: ProjectView },
): Promise<void> {
  const used = plan.services.flatMap(({ volumes }) => volumes);
  for (const { name, is_copy } of project.volumes)
    if (is_copy && !used.includes(name)) await deleteCopy(client, name);
}

/** Deletes the copy of a directory, unless a service or its previous version still uses it. */
async function deleteCopy(client: Client, name: string): Promise<void> {
  await client.request('DELETE /volumes/:id', { id: name }).catch(() => undefined);
}
