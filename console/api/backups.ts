/** The requests of the backup, restore and move dialogs. */
import type { OutputOf, VolumeView } from '../../src/client/client.ts';
import { secretChoices } from '../model/backup-form.ts';
import { request, toApiError } from './api.ts';
import { mayManage } from './identity.ts';

export type Backup = NonNullable<VolumeView['backup']>;
export type BackupChoices = Awaited<ReturnType<typeof loadBackupChoices>>;

export async function loadBackupChoices(signal: AbortSignal) {
  const [{ actor }, nodes, secrets, backups, projects, services, volumes] = await Promise.all([
    request('GET /session', {}, { signal }),
    request('GET /nodes', {}, { signal }),
    request('GET /secrets', {}, { signal }),
    request('GET /application-backups', {}, { signal }),
    request('GET /projects', {}, { signal }),
    request('GET /services', {}, { signal }),
    request('GET /volumes', {}, { signal }),
  ]);
  const data = volumes.filter((it) => !it.is_cache && !it.set_aside_from);
  return {
    actor,
    secrets,
    backups,
    /** The nodes that can store data now. */
    nodes: nodes.items.filter(
      (it) => it.state === 'online' && it.trusted && !it.ephemeral && it.roles.includes('worker'),
    ),
    /** Everything that the account may back up, with the node of its data. */
    applications: [
      ...projects.items
        .filter(mayManage)
        .map(({ name, node }) => ({ name, node, kind: 'project' })),
      ...services.items
        .filter((it) => it.project === null && mayManage(it))
        .map(({ name }) => ({
          name,
          node: data.find((it) => it.used_by.includes(name))?.node,
          kind: 'service',
        })),
      ...data.filter(mayManage).map(({ name, node }) => ({ name, node, kind: 'volume' })),
    ].filter((it, at, all) => all.findIndex(({ name }) => name === it.name) === at),
  };
}

/** The secrets in which one dialog stores the credentials that were typed. */
export class TypedSecrets {
  readonly #created: OutputOf<'POST /secrets'>[] = [];
  #removal = Promise.resolve();

  /** Returns the name of the new secret, which starts with `base`. */
  async create(base: string, value: string): Promise<string> {
    const { freeName: name } = secretChoices(base, await request('GET /secrets', {}), '');
    this.#created.push(await request('POST /secrets', { name, value, create_only: true }));
    return name;
  }

  /** Removes those that are unused and unchanged. Never rejects, so that it hides no earlier error. */
  discard(): Promise<void> {
    this.#removal = this.#removal.then(() => this.#remove()).catch(() => undefined);
    return this.#removal;
  }

  async #remove(): Promise<void> {
    for (const { name, changed_at: at, used_by: users } of await request('GET /secrets', {})) {
      const isOwn = this.#created.some((it) => it.name === name && it.changed_at === at);
      if (isOwn && users.length === 0) await request('DELETE /secrets/:id', { id: name });
    }
  }
}

/** Deletes the settings that a failed first backup has left, if any. */
export async function withdrawBackup(id: string, to: string): Promise<void> {
  const all = await request('GET /application-backups', {});
  if (!all.some((it) => it.name === id && it.succeeded_at === null)) return;
  await request('DELETE /applications/:id/backup-settings', { id, to }).catch((error: unknown) => {
    if (toApiError(error).code !== 'NOT_FOUND') throw error;
  });
}
