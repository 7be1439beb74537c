/** Command definitions for using a cluster from a machine that is not one of its nodes. */
import { group, leaf, type MusterCommand, type Run } from '../command.ts';

/** Defines `login`, `logout` and `clusters`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./login.ts');

  leaf(program, 'login <server>', 'sign in to a remote cluster', [
    ['muster login 192.168.1.10', 'prompt for an API key (see: muster keys create)'],
    ['muster login nas --cluster home < KEY-FILE', 'save as "home"; read the key from stdin'],
  ]).action(run(async () => (await actions()).login));

  leaf(program, 'logout [cluster]', 'remove the saved API key of a cluster', [
    ['muster logout home', 'use the name from: muster clusters'],
  ]).action(run(async () => (await actions()).logout));

  const clusters = group(program, 'clusters', 'manage the clusters that you are signed in to');
  leaf(clusters, 'list', 'list saved clusters', [
    ['muster clusters list', 'the current cluster is used if there is no local node'],
    ['muster status --cluster home', 'run any command against another cluster'],
  ]).action(run(async () => (await actions()).listClusters));

  leaf(clusters, 'use <cluster>', 'set the default cluster for commands without --cluster', [
    ['muster clusters use home', 'a local node still takes precedence'],
  ]).action(run(async () => (await actions()).useCluster));
}
