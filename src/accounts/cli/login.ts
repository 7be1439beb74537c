import type { Cli } from '../../cli/cli.ts';
import { readSecret } from '../../cli/prompt.ts';
import { viewOf } from '../../cli/render/column.ts';
import { connect, serverOrigin } from '../../client/connect.ts';
import { findLogin, type Login, readLogins, writeLogins } from '../../client/logins.ts';
import { MusterError } from '../../lib/errors.ts';
import { parseApiKey } from '../model/api-key.ts';

type Arguments = readonly string[];

/** The key says which cluster it is of: nobody in between can pass for that. */
export async function login(cli: Cli, [server = '']: Arguments): Promise<void> {
  const origin = serverOrigin(server);
  const apiKey = (await readSecret(cli, 'API key', `muster login ${server}`)).trim();
  const client = await connect({ server: origin, apiKey });
  try {
    const { actor, role } = await client.request('GET /session');
    const name = cli.cluster ?? (await client.request('GET /status')).cluster.name;
    const logins = readLogins(cli.env);
    refuseOther(name, logins.clusters[name], apiKey);
    const clusters = { ...logins.clusters, [name]: { server: origin, apiKey } };
    writeLogins(cli.env, { current: name, clusters });
    const use = (await cli.isLocal()) ? `; say so with each command: --cluster ${name}` : '';
    await cli.note(`signed in to ${name} as ${actor} (${role})${use}`);
  } finally {
    await client.close();
  }
}

/** A name leads where it has always led, until somebody says otherwise. */
function refuseOther(name: string, known: Login | undefined, apiKey: string): void {
  const fingerprint = (key: string) => {
    const parsed = parseApiKey(key);
    return parsed.ok ? String(parsed.value.caFingerprint) : '';
  };
  if (known === undefined || fingerprint(known.apiKey) === fingerprint(apiKey)) return;
  throw new MusterError('CONFLICT', `another cluster is called ${name} here`, {
    details: `it is at ${known.server}`,
    suggestion: `give this one another name: --cluster NAME; or forget that one: muster logout ${name}`,
  });
}

export async function logout(cli: Cli, [given]: Arguments): Promise<void> {
  const logins = readLogins(cli.env);
  const name = given ?? cli.cluster ?? logins.current;
  findLogin(logins, name);
  const { [name]: _gone, ...clusters } = logins.clusters;
  const current = logins.current === name ? (Object.keys(clusters)[0] ?? '') : logins.current;
  writeLogins(cli.env, { current, clusters });
  await cli.note(`the key of ${name} is forgotten here; end it there with: muster keys remove`);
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
  is_used: { title: 'used', as: (isUsed) => (isUsed ? 'yes' : '-') },
});

export async function listClusters(cli: Cli): Promise<void> {
  const { current, clusters } = readLogins(cli.env);
  const isLocal = await cli.isLocal();
  const lines = Object.entries(clusters).map(([name, { server }]) => ({
    name,
    server,
    is_used: name === current && !isLocal,
  }));
  await cli.showList(clusterView, lines, 'you are signed in to no cluster: muster login SERVER');
}
