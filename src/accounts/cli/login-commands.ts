import { group, leaf, type MusterCommand, type Run } from '../../cli/command.ts';

/** From a machine that is no member: `login`, `logout`, `clusters`. */
export function define(program: MusterCommand, run: Run): void {
  const actions = () => import('./login.ts');

  leaf(program, 'login <server>', 'use a cluster from a machine that is no member of it', [
    ['muster login 192.168.1.10', 'asks for a key: muster keys create, on a node there'],
    ['muster login nas --cluster home < KEY-FILE', 'calls it home here; the key comes from stdin'],
  ]).action(run(async () => (await actions()).login));

  leaf(program, 'logout [cluster]', 'forget the key of a cluster', [
    ['muster logout home', 'by its name in: muster clusters'],
  ]).action(run(async () => (await actions()).logout));

  const clusters = group(program, 'clusters', 'clusters that you are signed in to');
  leaf(clusters, 'list', 'list them', [
    ['muster clusters list', 'the marked one is used where no node runs here'],
    ['muster status --cluster home', 'any command, with another one'],
  ]).action(run(async () => (await actions()).listClusters));

  leaf(clusters, 'use <cluster>', 'use this one from now on, where no --cluster is said', [
    ['muster clusters use home', 'a machine that has a node goes on using that'],
  ]).action(run(async () => (await actions()).useCluster));
}
