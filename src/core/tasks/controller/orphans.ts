/** Controller handlers for the orphan endpoints. */

import { MusterError } from '../../../lib/errors.ts';
import type { Call } from '../../../platform/controller.ts';
import { type Operations, pageOf } from '../../../platform/http/api/endpoint.ts';
import type { orphans as endpoints, OrphanView } from '../api/orphans.ts';
import type { NodeOrphan, Queue } from './queue.ts';

/** Creates the handlers that list and stop orphans. */
export function orphanOperations(queue: Queue): Operations<typeof endpoints, Call> {
  return {
    list: (page) => pageOf(queue.orphans().map(orphanView), page),
    stop({ id }) {
      // Several nodes may each run an attempt of the same task.
      const matches = queue.orphans().filter(({ orphan }) => orphan.ref.task_id.startsWith(id));
      const found = matches.find(({ node }) => node.online) ?? matches[0];
      const suggestion = 'list orphans with `muster tasks orphans`';
      if (!found) {
        throw new MusterError('NOT_FOUND', 'there is no such orphan', { details: id, suggestion });
      }
      if (matches.some(({ orphan }) => orphan.ref.task_id !== found.orphan.ref.task_id)) {
        throw new MusterError('INVALID_ARGUMENT', 'the ID prefix matches several orphans', {
          details: id,
          suggestion,
        });
      }
      if (!found.node.online) {
        throw new MusterError('CONFLICT', 'the node of the orphan is not connected', {
          details: `node ${found.node.name}`,
          suggestion: 'try again when the node is online',
        });
      }
      for (const match of matches) if (match.node.online) queue.stopOrphan(match);
      return orphanView(found);
    },
  };
}

function orphanView({ node, orphan }: NodeOrphan): OrphanView {
  const { ref, isStopping, title, resources } = orphan;
  const state = isStopping ? 'stopping' : 'running';
  return {
    ...ref,
    state: node.online ? state : 'unreachable',
    node: node.name,
    node_id: node.id,
    title,
    cpus: resources.milliCpus / 1000,
    memory_bytes: resources.memoryBytes,
  };
}
