/** Checks a spec against the policies, quotas and nodes, so that its submitter learns of a problem early. */

import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { impossibleTask, tooFewNodes } from '../../scheduler/placement/explanation.ts';
import { isolationWarnings, type UnisolatedNode } from '../../scheduler/placement/isolation-gap.ts';
import { lacksHostNetworkPermission } from '../../scheduler/placement/node-policy.ts';
import { explainExcluded } from '../../scheduler/placement/place.ts';
import { PolicyRejection } from '../../scheduler/placement/task-policy.ts';
import type { DispatcherView } from '../../scheduler/view.ts';

export class PlacementChecks {
  readonly #dispatcher: DispatcherView;
  /** The isolation gaps that this controller has reported, each with the owner and the node. */
  readonly #reportedGaps = new Set<string>();

  constructor(dispatcher: DispatcherView) {
    this.#dispatcher = dispatcher;
  }

  /**
   * Like `checkAdmitRules` and `checkSatisfiable`, but throws only if a policy is involved.
   * Use it when work that was accepted earlier is started again.
   */
  checkPolicies(spec: TaskSpec, owner: string): void {
    if (!this.#dispatcher.hasPolicy) return;
    this.checkAdmitRules(spec, owner);
    if (spec.queue_if_unsatisfiable) return;
    const refusal = this.#dispatcher.explainUnsatisfiable(spec, owner);
    const isByPolicy = refusal?.nodes.some(({ rules }) =>
      rules.some(({ rule, pass }) => rule === 'policy' && !pass),
    );
    if (refusal && isByPolicy) throw impossibleTask(refusal, spec.requirements?.node);
  }

  /** Throws PERMISSION_DENIED if an enforced `admit` rule rejects a task with this spec. */
  checkAdmitRules(spec: TaskSpec, owner: string): void {
    const rejection = this.#policyFor(spec, owner)?.rejection;
    if (rejection) throw new PolicyRejection(rejection);
  }

  /**
   * Returns the `policy_warnings` field of the response to a submission, if there are warnings.
   * An owner is warned once about a node that cannot isolate work, and a dry run does not count.
   */
  policyWarnings(
    specs: readonly TaskSpec[],
    owner: string,
    isDryRun = false,
  ): { policy_warnings?: string[] } {
    const all = specs.flatMap((spec) => this.#policyFor(spec, owner)?.warnings ?? []);
    // The first spec stands for a batch, so that the cost does not grow with its size.
    const [first] = specs;
    if (first) {
      const keyOf = ({ name, gap }: UnisolatedNode) => `${owner} ${name} ${gap}`;
      const nodes = this.#dispatcher.unisolatedNodes(first, owner, (node) =>
        this.#reportedGaps.has(keyOf(node)),
      );
      if (!isDryRun) for (const node of nodes) this.#reportedGaps.add(keyOf(node));
      all.push(...isolationWarnings(nodes), ...this.#dispatcher.lockWarnings(first, owner));
    }
    return all.length === 0 ? {} : { policy_warnings: [...new Set(all)] };
  }

  #policyFor(spec: TaskSpec, owner: string) {
    return this.#dispatcher.hasPolicy ? this.#dispatcher.demandFor(spec, owner).policy : null;
  }

  /** Throws UNSATISFIABLE if such a task exceeds its account's quota, or no node could ever run it. */
  checkSatisfiable(spec: TaskSpec, owner: string): void {
    if (spec.queue_if_unsatisfiable) return;
    const quota = this.#dispatcher.exceededQuota(spec, owner);
    if (quota !== null) {
      throw new MusterError('UNSATISFIABLE', 'the task requests more than the account’s quota', {
        details: quota,
        suggestion: 'request less, or ask an admin to run: muster users limit',
      });
    }
    if (spec.nodes !== undefined) return this.#checkNodeCount(spec, owner, spec.nodes);
    const refusal = this.#dispatcher.explainUnsatisfiable(spec, owner);
    if (refusal !== null) throw impossibleTask(refusal, spec.requirements?.node);
    if (spec.verify === undefined) return;
    const count = this.#dispatcher.countCandidates(spec, owner);
    if (count >= spec.verify) return;
    throw new MusterError('UNSATISFIABLE', 'too few nodes can verify the task', {
      details: `--verify ${spec.verify} needs ${spec.verify} nodes that can run the task, but the cluster has ${count}`,
      suggestion:
        'add a node or relax the requirements; muster plan shows why each node is excluded',
    });
  }

  #checkNodeCount(spec: TaskSpec, owner: string, needed: number): void {
    const workers = [...this.#dispatcher.nodes()].filter(
      (it) => it.contact.expectsLink && !it.removed,
    );
    const demand = this.#dispatcher.demandFor(spec, owner);
    const excluded = explainExcluded(workers, demand);
    const available = workers.length - excluded.length;
    if (available >= needed) return;
    const unpermitted = new Set(
      workers
        .filter((it) => lacksHostNetworkPermission(it.policy, it.isolationLevels, demand))
        .map(({ name }) => name),
    );
    throw tooFewNodes(needed, available, excluded, (name) => unpermitted.has(name));
  }
}
