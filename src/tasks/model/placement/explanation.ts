import { suggestionFor } from '../../../lib/compare-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import { whereWords } from './selector.ts';

/** What one rule said about one node. */
export interface RuleVerdict {
  readonly rule: string;
  readonly pass: boolean;
  /** For people: `needs 4 CPUs, 1.5 of 2 are free`. */
  readonly detail: string;
}

export interface NodeVerdict {
  /** Node name. */
  readonly node: string;
  readonly fits: boolean;
  readonly rules: readonly RuleVerdict[];
  /** Lower is better; only where it fits. */
  readonly score?: number;
}

/** Why a task waits, or would wait, node by node. Wire data of `GET /api/v1/tasks/{id}/why`. */
export interface Explanation {
  /** One sentence. */
  readonly summary: string;
  readonly nodes: readonly NodeVerdict[];
}

/** Names of nodes in an error, and reasons. */
const namesTold = 10;
const reasonsTold = 4;

/** Undefined: there are nodes where it may run. */
function nowhere({ nodes }: Explanation, wanted: string): MusterError | undefined {
  const verdicts = nodes.flatMap(({ rules }) => rules.find(({ rule }) => rule === 'node') ?? []);
  if (verdicts.some(({ pass }) => pass)) return undefined;
  if (/[:=<>]/.test(wanted)) {
    return new MusterError('UNSATISFIABLE', `there is no node with ${wanted}`, {
      details: verdicts
        .slice(0, 3)
        .map(({ detail }) => detail)
        .join('; '),
      suggestion: `ask for ${whereWords}, or a label; or wait for such a node: --queue-if-unsatisfiable`,
    });
  }
  const names = nodes.map(({ node }) => node);
  return new MusterError('UNSATISFIABLE', `no node is called ${wanted}`, {
    details: `there are: ${shortList(names)}`,
    suggestion: suggestionFor(
      wanted,
      names,
      'see: muster nodes list; or wait for such a node: --queue-if-unsatisfiable',
    ),
  });
}

/**
 * Names what stands in the way, each reason once, with the first nodes that have it.
 * @param wanted what the task says of its node
 */
export function impossibleTask(refusal: Explanation, wanted?: string): MusterError {
  const missing = wanted === undefined ? undefined : nowhere(refusal, wanted);
  if (missing !== undefined) return missing;
  const { nodes, summary } = refusal;
  const reasons = new Map<string, string[]>();
  for (const { node, rules } of nodes) {
    const blocker = rules.find((rule) => !rule.pass);
    const reason = `${blocker?.rule} – ${blocker?.detail}`;
    reasons.set(reason, [...(reasons.get(reason) ?? []), node]);
  }
  const details = [...reasons]
    .slice(0, reasonsTold)
    .map(([reason, names]) => `${shortList(names)}: ${reason}`)
    .join('; ');
  return new MusterError('UNSATISFIABLE', 'no node of this cluster could ever run this task', {
    details: details || summary,
    suggestion:
      'ask for less, add a node, or queue it all the same: --queue-if-unsatisfiable, or queue_if_unsatisfiable in its spec',
  });
}

function shortList(names: readonly string[]): string {
  return `${names.slice(0, namesTold).join(', ')}${names.length > namesTold ? ' …' : ''}`;
}
