/** Controller module for the node directory and the registry of control links. */
import type { ControllerContext, ControllerModule } from '../../../platform/controller.ts';
import { Links } from '../../../platform/link/controller/links.ts';
import type { LinkProtocol } from '../../../platform/link/model/protocol.ts';
import { NodeDirectory, type NodeDirectoryDeps } from './directory.ts';

export function directoryModule(
  {
    store,
    clock,
    boot,
    log,
  }: Pick<ControllerContext, 'clock' | 'boot' | 'log'> & Pick<NodeDirectoryDeps, 'store'>,
  protocol: LinkProtocol,
  deps: Pick<NodeDirectoryDeps, 'tracker' | 'onEvents' | 'storedLastSeen'>,
) {
  const links: Links = new Links({
    protocol,
    clock,
    boot,
    peerOf: (nodeId) => nodeDirectory.record(nodeId),
    onDropped: (dropped) =>
      log.warn('dropped invalid entries from the response of a node', { ...dropped }),
  });
  const nodeDirectory: NodeDirectory = new NodeDirectory({ ...deps, store, clock, links });
  const module = { start: () => nodeDirectory.start() } satisfies ControllerModule;
  return { ...module, nodeDirectory, links };
}
