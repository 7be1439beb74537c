/** Handlers for the `login`, `logout`, `whoami`, `console` and `clusters` commands. */

import { mkdir, writeFile } from 'node:fs/promises';
import { hostname, userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import {
  connect,
  defaultConnectOptions,
  defaultLoginName,
  requestLogin,
  serverOrigin,
} from '../../client/connect.ts';
import { findLocalNode, proxyOf } from '../../client/local-node.ts';
import {
  findLogin,
  type Login,
  loginNameFor,
  loginsPath,
  readLogins,
  saveLogin,
  writeLogins,
} from '../../client/logins.ts';
import type { IdentityView, SigninLinkView } from '../../cluster/accounts/api/sessions.ts';
import { userNameFor, userOfActor } from '../../domain/roles.ts';
import { MusterError } from '../../lib/errors.ts';
import { printable } from '../../lib/printable.ts';
import { startProgram } from '../../lib/system/programs.ts';
import type { Cli } from '../cli.ts';
import { canPrompt, readSecret } from '../prompt.ts';
import { columnsOf, fromNow, type View, viewOf } from '../render/column.ts';
import { loginByInvitation } from './invited-login.ts';
import { noteSignedIn } from './signed-in-note.ts';

type Arguments = readonly string[];

const localNodeOf = (cli: Cli) => findLocalNode(cli.env, process.getuid?.());

export async function login(
  cli: Cli,
  [target]: Arguments,
  options: { readonly user?: string },
): Promise<void> {
  const [, user = options.user, server = target] = /^([\w.-]+)@(.+)/.exec(target ?? '') ?? [];
  const invitation = cli.env['MUSTER_JOIN'];
  if (invitation && (server ?? user) === undefined) return await loginByInvitation(cli, invitation);
  if (server !== undefined && user === undefined) return await saveKey(cli, server);
  const node = localNodeOf(cli);
  if (node === null || (server !== undefined && !node.controllers.includes(serverOrigin(server)))) {
    throw new MusterError(
      'INVALID_ARGUMENT',
      'a password works only for the cluster of a node on this machine',
      {
        details: 'without the CA of that node, the client cannot verify who receives the password',
        suggestion:
          'paste the line that `muster users invite NAME` prints on another machine, or save an API key: muster login SERVER',
      },
    );
  }
  const sudoUser = process.getuid?.() === 0 ? cli.env['SUDO_USER'] : undefined;
  const name = user ?? userNameFor(sudoUser ?? userInfo().username);
  const password = await readSecret(cli, `Password of ${name}`, `muster login --user ${name}`);
  const fields = { user: name, password, device: hostname() };
  const issued = await requestLogin(node, fields, proxyOf(node, cli.env));
  const saved = save(cli, issued);
  await noteSignedIn(cli, saved, `${issued.user} (${issued.role})`);
}

function save(cli: Cli, issued: Parameters<typeof saveLogin>[1], server?: string): string {
  const { env, cluster: name } = cli;
  if (name !== undefined)
    assertSameCluster(name, readLogins(env).clusters[name], issued.cluster.id);
  return saveLogin(env, issued, { server, name });
}

/** The key contains the cluster's CA fingerprint, so the client can detect a man-in-the-middle attack. */
async function saveKey(cli: Cli, address: string): Promise<void> {
  const server = serverOrigin(address);
  const key = (await readSecret(cli, 'API key', `muster login ${address}`)).trim();
  let controllers: readonly string[] = [];
  const onControllers = (origins: readonly string[]) => {
    controllers = origins;
  };
  const client = await connect({ server, apiKey: key, onControllers });
  try {
    const identity = await client.request('GET /session');
    const name = save(cli, { key, cluster: identity.cluster, controllers }, server);
    await noteSignedIn(cli, name, identityText(identity));
  } finally {
    await client.close();
  }
}

/**
 * Saves a login of the oldest admin through the local controller's socket, unless the user has a login for
 * that cluster. Does nothing on a worker.
 */
export async function ensureOwnerLogin(cli: Cli): Promise<void> {
  const { env } = cli;
  const node = localNodeOf(cli);
  const logins = readLogins(env);
  if (!node?.is_controller || loginNameFor(logins, node.cluster.id) !== undefined) return;
  // Fail before a login exists that could not be saved.
  writeLogins(env, logins);
  const client = await cli.localClient();
  const user = userOfActor((await client.request('GET /session')).actor) ?? '';
  const issued = await client.request('POST /logins', {
    user,
    device: hostname(),
    node_id: node.node_id,
  });
  // A cluster with the same name at this machine's address has been deleted.
  const isStale = logins.clusters[node.cluster.name]?.server === issued.controllers[0];
  const name = isStale ? node.cluster.name : undefined;
  saveLogin(env, issued, { name, isCurrent: !env['MUSTER_HOME'] });
}

const nameOf = ({ actor }: IdentityView) => userOfActor(actor) ?? actor;

const identityText = (identity: IdentityView) =>
  printable(`${nameOf(identity)} (${identity.role})`);

const identityView: View<IdentityView> = {
  id: nameOf,
  columns: columnsOf<IdentityView>({ actor: {}, role: {}, kind: {} }),
};

export async function whoami(cli: Cli): Promise<void> {
  const identity = await cli.request('GET /session');
  if (cli.quiet || cli.format !== 'table') return await cli.showOne(identityView, identity);
  await cli.out.write(`${identityText(identity)}\n`);
}

const linkView = viewOf<SigninLinkView>('url', {
  url: {},
  expires_at: { title: 'expires', as: fromNow },
});

export async function openConsole(cli: Cli): Promise<void> {
  const link = await cli.request('POST /signin-links');
  if (!cli.out.isTty || cli.quiet || cli.format !== 'table')
    return await cli.showOne(linkView, link);
  // A table would wrap the link, which could then be neither clicked nor copied.
  await cli.out.write(`${printable(link.url)}\n`);
  await cli.note(`the link works once, and expires ${fromNow(link.expires_at)}`);
  if (canPrompt(cli)) await openInBrowser(cli, link.url);
}

/** Passes the link in a private file, because all users of the machine can read a browser's arguments. */
async function openInBrowser({ env }: Cli, link: string): Promise<void> {
  const { platform } = process;
  const hasDesktop =
    platform === 'linux' ? (env['DISPLAY'] ?? env['WAYLAND_DISPLAY']) : !env['SSH_TTY'];
  const url = URL.parse(link);
  if (!hasDesktop || process.getuid?.() === 0 || url?.protocol !== 'https:') return;
  const path = join(dirname(loginsPath(env)), 'console.html');
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  const page = `<meta http-equiv="refresh" content="0;url=${url.href.replaceAll('"', '%22')}">\n`;
  await writeFile(path, page, { mode: 0o600 });
  const opener = platform === 'win32' ? 'explorer' : 'open';
  // Without an opener, the printed link remains.
  startProgram(platform === 'linux' ? 'xdg-open' : opener, [path], {
    env,
    stdio: 'ignore',
    detached: true,
  })
    .on('error', () => {})
    .unref();
}

/** Throws CONFLICT if `name` is already saved for another cluster. */
function assertSameCluster(name: string, known: Login | undefined, clusterId: string): void {
  if (known === undefined || known.clusterId === clusterId) return;
  throw new MusterError('CONFLICT', `a different cluster is already saved as ${name}`, {
    details: `the saved cluster uses the server ${known.server}`,
    suggestion: `choose another name with --cluster NAME, or remove the saved one: muster logout ${name}`,
  });
}

export async function logout(cli: Cli, [given]: Arguments): Promise<void> {
  const logins = readLogins(cli.env);
  const defaultName = defaultLoginName(cli.env, localNodeOf(cli));
  const name = given ?? cli.cluster ?? defaultName;
  if (name === undefined) return await cli.note('you are not signed in');
  findLogin(logins, name);
  const isRevoked = await revoke(cli, name === defaultName ? undefined : name).catch(() => false);
  forgetLogin(cli, name);
  await cli.note(
    isRevoked
      ? `signed out of ${name}; any open invitations from this login have ended`
      : `removed the saved key for ${name}; if it is still valid, an admin can revoke it: muster keys remove`,
  );
}

export function forgetLogin({ env }: Cli, name: string): void {
  const logins = readLogins(env);
  const { [name]: _removed, ...clusters } = logins.clusters;
  const current = logins.current === name ? (Object.keys(clusters)[0] ?? '') : logins.current;
  writeLogins(env, { current, clusters });
}

async function revoke(cli: Cli, name: string | undefined): Promise<boolean> {
  const env = { ...cli.env, MUSTER_SERVER: undefined, MUSTER_API_KEY: undefined };
  const client = await connect(defaultConnectOptions(env, process.getuid?.(), name));
  try {
    return (await client.request('DELETE /login')).revoked;
  } finally {
    await client.close();
  }
}

export async function useCluster(cli: Cli, [name = '']: Arguments): Promise<void> {
  const logins = readLogins(cli.env);
  findLogin(logins, name);
  writeLogins(cli.env, { ...logins, current: name });
  await cli.note(`selected the cluster ${name}`);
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
  const { clusters } = readLogins(cli.env);
  const current = defaultLoginName(cli.env, localNodeOf(cli));
  const lines = Object.entries(clusters).map(([name, { server }]) => ({
    name,
    server,
    is_used: name === current,
  }));
  await cli.showList(clusterView, lines, 'not signed in to any cluster; run: muster login');
}
