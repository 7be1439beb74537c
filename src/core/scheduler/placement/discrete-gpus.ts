/**
 * Tracks which nodes have discrete GPUs. A task gets an integrated GPU only if none of the nodes that it
 * selects has a discrete one for it, because most programs would silently fall back to the CPU.
 */
import type { GpuDemand } from '../../../domain/nodes/resources.ts';
import type { Candidate } from './candidate.ts';
import { parseNodeSelector } from './selector.ts';

export class DiscreteGpus<Node extends Candidate> {
  readonly #discrete = new Set<Node>();
  readonly #integrated = new Set<Node>();
  /** The nodes that may still register after a restart of the controller. Their GPUs are unknown. */
  readonly #awaited = new Set<Node>();
  readonly #reconsider: (node: Node) => void;

  /** @param reconsider Called for each node with an integrated GPU when `existFor` may have changed. */
  constructor(reconsider: (node: Node) => void) {
    this.#reconsider = reconsider;
  }

  existFor(demand: GpuDemand): boolean {
    const where = demand.selector === undefined ? null : parseNodeSelector(demand.selector);
    return (
      this.#awaited.values().some((node) => where?.missing(node, false) === undefined) ||
      this.#discrete
        .values()
        .some((node) => where?.missing(node) === undefined && node.gpus.hasDiscrete(demand))
    );
  }

  awaitRegistration(node: Node): void {
    this.#awaited.add(node);
  }

  /** Call this when a node has reported other GPUs. */
  update(node: Node): void {
    this.delete(node);
    if (node.gpus.all.some(({ isIntegrated }) => isIntegrated)) this.#integrated.add(node);
    if (!node.gpus.hasDiscrete()) return;
    this.#discrete.add(node);
    this.#integrated.forEach(this.#reconsider);
  }

  delete(node: Node): void {
    this.#integrated.delete(node);
    if (this.#awaited.delete(node) || this.#discrete.delete(node))
      this.#integrated.forEach(this.#reconsider);
  }
}
