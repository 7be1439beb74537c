/** A queue with its node directory and control links, connected as they are in the daemon. */

import { linkProtocol } from '../../../daemon/link-messages.ts';
import { directoryModule } from '../../nodes/controller/directory-module.ts';
import { Queue } from '../../tasks/controller/queue.ts';

type QueueDeps = ConstructorParameters<typeof Queue>[0];

const log = { debug() {}, info() {}, warn() {}, error() {} };

export function createScheduler(deps: Omit<QueueDeps, 'nodeDirectory' | 'links'>) {
  const { store, clock, onEvents = () => {} } = deps;
  const { nodeDirectory, links } = directoryModule(
    { store, clock, log, boot: 'test' },
    linkProtocol,
    { tracker: (): Queue => queue, onEvents, storedLastSeen: () => undefined },
  );
  const queue = new Queue({ ...deps, nodeDirectory, links });
  async function start(): Promise<void> {
    await nodeDirectory.start();
    await queue.start();
  }
  return { queue, nodeDirectory, links, start };
}
