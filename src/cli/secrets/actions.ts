/** Handlers for `muster secrets`. */

import { createReadStream } from 'node:fs';
import type { SecretView } from '../../apps/secrets/api.ts';
import { MusterError } from '../../lib/errors.ts';
import { type Cli, changing, listing } from '../cli.ts';
import { confirmingLosses, readSecret, secretOf } from '../prompt.ts';
import { viewOf } from '../render/column.ts';

type Arguments = readonly string[];

const secretView = viewOf<SecretView>('name', {
  name: {},
  owner: {},
  changed_at: { title: 'changed' },
  used_by: { title: 'used by', value: (it) => it.used_by.join(', '), mayShrink: true },
});

export const listSecrets = listing(
  secretView,
  (cli) => cli.request('GET /secrets'),
  'no secrets; create one with: muster secrets set NAME',
);
export const removeSecret = changing(
  secretView,
  (cli, id) => cli.request('DELETE /secrets/:id', { id }),
  ({ name }) => `removed the secret ${name}`,
);

/** Throws CONFLICT if the name is taken, so that `create` does not overwrite an existing value. */
export async function requireUnusedName(
  cli: Cli,
  noun: 'secrets' | 'certificates',
  name: string,
): Promise<void> {
  const existing = await cli.request(`GET /${noun}`);
  if (!existing.some((item) => item.name === name)) return;
  throw new MusterError('CONFLICT', `'${name}' already exists`, {
    suggestion: `to replace it, run: muster ${noun} set ${name}`,
  });
}

export async function createSecret(cli: Cli, [name = '', file = '-']: Arguments): Promise<number> {
  await requireUnusedName(cli, 'secrets', name);
  if (file === '-') return await setSecret(cli, [name], {});
  const value = await secretOf(createReadStream(file)).catch((error: unknown) => {
    if (error instanceof MusterError) throw error;
    // The argument may be the secret itself, so the error must not repeat it.
    throw new MusterError('INVALID_ARGUMENT', 'the second argument is not a readable file', {
      suggestion: `to type the value, run: muster secrets create ${name}`,
    });
  });
  await cli.showChange(
    secretView,
    await cli.request('POST /secrets', { name, value }),
    `stored the secret ${name}`,
  );
  return 0;
}

export async function setSecret(
  cli: Cli,
  [name = '']: Arguments,
  flags: { readonly yes?: boolean },
): Promise<number> {
  const client = await cli.client();
  const value = await readSecret(cli, name, `muster secrets set ${name}`);
  const secret = await confirmingLosses(cli, flags, (consent) =>
    client.request('POST /secrets', { name, value, ...consent }),
  );
  if (secret === null) return 1;
  await cli.showChange(secretView, secret, `stored the secret ${name}`);
  const services = await client.all('GET /services');
  const users = services.filter((service) => secret.used_by.includes(service.name));
  if (users.length === 0) return 0;
  const commands = users.map((service) => `muster services restart ${service.name}`);
  await cli.note(
    `muster: running replicas keep the old value until restarted: ${commands.join('; ')}`,
  );
  return 0;
}
