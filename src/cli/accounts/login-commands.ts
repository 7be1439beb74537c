/** Command definitions for signing in and out. */
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `login`, `logout`, `whoami`, `console` and `clusters`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./login.ts');

  leaf(program, 'login [server]', 'sign in to a cluster', [
    [
      'muster login',
      'on a node: prompt for your password; or accept the invitation in MUSTER_JOIN',
    ],
    ['muster login --user anna < FILE', 'read the password from stdin'],
    ['muster login nas --cluster home < KEY-FILE', 'elsewhere: save an API key as "home"'],
  ])
    .option('--user <name>', 'your user name in the cluster (default: your Unix user name)')
    .action(run(async () => (await actions()).login));

  leaf(program, 'logout [cluster]', 'revoke and remove your saved login', [
    ['muster logout', 'the login that commands use'],
    ['muster logout home', 'use the name from: muster clusters'],
  ]).action(run(async () => (await actions()).logout));

  leaf(program, 'whoami', 'show your user and role', [
    ['muster whoami', 'prints a line such as "anna (admin)"'],
  ]).remoteAction(run(async () => (await actions()).whoami));

  leaf(program, 'console', 'open the web console, signed in as you', [
    ['muster console', 'print a single-use link, and open it on a desktop'],
    ['muster console -q', 'only print the link'],
  ]).action(run(async () => (await actions()).openConsole));

  const clusters = group(program, 'clusters', 'manage the clusters that you are signed in to');
  leaf(clusters, 'list', 'list saved clusters', [
    ['muster clusters list', 'the current cluster is used if there is no local node'],
    ['muster status --cluster home', 'run any command against another cluster'],
  ]).action(run(async () => (await actions()).listClusters));

  leaf(clusters, 'use <cluster>', 'set the default cluster for commands without --cluster', [
    ['muster clusters use home', 'a local node still takes precedence'],
  ]).action(run(async () => (await actions()).useCluster));
}
