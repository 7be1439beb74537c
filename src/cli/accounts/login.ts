/** Handlers for the `login`, `logout` and `clusters` commands. */

import { connect, serverOrigin } from '../../client/connect.ts';
import { findLogin, type Login, readLogins, writeLogins } from '../../client/logins.ts';
import { parseApiKey } from '../../cluster/accounts/model/api-key.ts';
import { MusterError } from '../../lib/errors.ts';
import type { Cli } from '../cli.ts';
import { readSecret } from '../prompt.ts';
import { viewOf } from '../render/column.ts';

type Arguments = readonly string[];

/**
 * Verifies an API key against a server and saves both for later commands. The key contains the
 * cluster's CA fingerprint, so the client can detect a man-in-the-middle attack.
 */
export async function login(cli: Cli, [server = '']: Arguments): Promise<void> {
  const origin = serverOrigin(server);
  const apiKey = (await readSecret(cli, 'API key', `muster login ${server}`)).trim();
  let saved: Login = { server: origin, apiKey };
  const onControllers = (controllers: readonly string[]) => {
    saved = { ...saved, controllers };
  };
  const client = await connect({ ...saved, onControllers });
  try {
    const { actor, role } = await client.request('GET /session');
    const name = cli.cluster ?? (await client.request('GET /status')).cluster.name;
    const logins = readLogins(cli.env);
    assertSameCluster(name, logins.clusters[name], apiKey);
    const clusters = { ...logins.clusters, [name]: saved };
    writeLogins(cli.env, { current: name, clusters });
    const use = (await cli.isLocal()) ? `; to use it, pass --cluster ${name}` : '';
    await cli.note(`signed in to ${name} as ${actor} (${role})${use}`);
    if (actor.startsWith('key:')) {
      await cli.note(
        'this key owns its work separately; to own the same work on every machine, use a personal key: muster keys create --personal',
      );
    }
  } finally {
    await client.close();
  }
}

/** Throws CONFLICT if `name` is already saved for a cluster with a different CA. */
function assertSameCluster(name: string, known: Login | undefined, apiKey: string): void {
  const fingerprint = (key: string) => {
    const parsed = parseApiKey(key);
    return parsed.ok ? String(parsed.value.caFingerprint) : '';
  };
  if (known === undefined || fingerprint(known.apiKey) === fingerprint(apiKey)) return;
  throw new MusterError('CONFLICT', `a different cluster is already saved as ${name}`, {
    details: `the saved cluster uses the server ${known.server}`,
    suggestion: `choose another name with --cluster NAME, or remove the saved one: muster logout ${name}`,
  });
}

export async function logout(cli: Cli, [given]: Arguments): Promise<void> {
  const logins = readLogins(cli.env);
  const name = given ?? cli.cluster ?? logins.current;
  findLogin(logins, name);
  const { [name]: _removed, ...clusters } = logins.clusters;
  const current = logins.current === name ? (Object.keys(clusters)[0] ?? '') : logins.current;
  writeLogins(cli.env, { current, clusters });
  await cli.note(
    `removed the saved API key for ${name}; revoke it on the cluster with: muster keys remove`,
  );
}

export async function useCluster(cli: Cli, [name = '']: Arguments): Promise<void> {
  const logins = readLogins(cli.env);
  findLogin(logins, name);
  writeLogins(cli.env, { ...logins, current: name });
}

interface ClusterLine {
  readonly name: string;
  readonly server: string;
  readonly is_used: boolean;
}

const clusterView = viewOf<ClusterLine>('name', {
  name: {},
  server: {},
  is_used: { title: 'current', as: (isUsed) => (isUsed ? 'yes' : '-') },
});

export async function listClusters(cli: Cli): Promise<void> {
  const { current, clusters } = readLogins(cli.env);
  const isLocal = await cli.isLocal();
  const lines = Object.entries(clusters).map(([name, { server }]) => ({
    name,
    server,
    is_used: name === current && !isLocal,
  }));
  await cli.showList(clusterView, lines, 'not signed in to any cluster; run: muster login SERVER');
}
