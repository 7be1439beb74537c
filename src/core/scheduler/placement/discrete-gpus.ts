/**
 * Tracks which nodes have discrete GPUs. A task gets an integrated GPU only if none of the nodes that it
 * selects has a discrete one for it, because most programs would silently fall back to the CPU.
 */
import type { GpuDemand } from '../../../domain/nodes/resources.ts';
import { printable } from '../../../lib/printable.ts';
import type { Candidate } from './candidate.ts';
import { parseNodeSelector } from './selector.ts';

export class DiscreteGpus<Node extends Candidate> {
  readonly #discrete = new Set<Node>();
  readonly #integrated = new Set<Node>();
  /** The nodes that may still register after a restart of the controller. Their GPUs are unknown. */
  readonly #awaited = new Set<Node>();
  readonly #reconsider: (node: Node) => void;

  /** @param reconsider Called for each node with an integrated GPU when `describeFor` may have changed. */
  constructor(reconsider: (node: Node) => void) {
    this.#reconsider = reconsider;
  }

  /** Describes a discrete GPU that keeps the task off integrated ones. Undefined if there is none. */
  describeFor(demand: GpuDemand): string | undefined {
    const where = demand.selector === undefined ? null : parseNodeSelector(demand.selector);
    for (const node of this.#discrete) {
      const gpu = where?.missing(node) === undefined && node.gpus.findDiscrete(demand);
      if (gpu)
        return `the ${node.online ? 'node' : 'offline node'} ${node.name} has a discrete GPU (${printable(gpu.model)})`;
    }
    const awaited = this.#awaited
      .values()
      .find((node) => where?.missing(node, false) === undefined);
    return awaited && `the node ${awaited.name} has not reported its GPUs yet`;
  }

  awaitRegistration(node: Node): void {
    this.#awaited.add(node);
  }

  /** Call this when a node has reported other GPUs. */
  update(node: Node): void {
    this.delete(node);
    if (node.gpus.all.some(({ isIntegrated }) => isIntegrated)) this.#integrated.add(node);
    if (!node.gpus.findDiscrete()) return;
    this.#discrete.add(node);
    this.#integrated.forEach(this.#reconsider);
  }

  delete(node: Node): void {
    this.#integrated.delete(node);
    if (this.#awaited.delete(node) || this.#discrete.delete(node))
      this.#integrated.forEach(this.#reconsider);
  }
}
