/** Removes what a node has left in Docker or Podman, when its data is deleted. */
import { join } from 'node:path';
import { Directory } from '../../../lib/linux/directory.ts';
import { Engine } from './engine.ts';
import { removeOrphans } from './engine-host.ts';
import { freeContainer } from './kept-container.ts';

/** Calls `removeData`. An engine that does not respond is cleaned by the next node on this machine. */
export async function removeWithLeftovers(
  home: string,
  env: NodeJS.ProcessEnv,
  removeData: () => Promise<void>,
): Promise<void> {
  const engines: Engine[] = [];
  const hadEngine = process.getuid?.() === 0 && Directory.exists(join(home, 'containers'));
  for (const program of hadEngine ? (['docker', 'podman'] as const) : []) {
    const engine = new Engine(program, env);
    if ((await engine.problem()) === null) engines.push(engine);
  }
  const layers = join(home, 'attempts', 'layers');
  using kept = hadEngine ? Directory.find(layers) : null;
  for (const engine of engines)
    for (const name of (await kept?.list()) ?? []) await freeContainer(engine, join(layers, name));
  await removeData();
  for (const engine of engines) await removeOrphans(engine);
}
