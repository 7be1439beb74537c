/**
 * Evaluates compiled rules for the scheduler.
 *
 * One CEL evaluation takes longer than a whole placement, so results are cached at three levels: each
 * rule by the values that it reads, tasks in classes that the rules cannot tell apart, and each class's
 * result for a node until the node's revision changes.
 *
 * Invariant: an enforced `admit` or `place` rule passes only if it evaluates to true.
 */

import type { ApiRole } from '../../../domain/roles.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import type { Candidate } from '../../scheduler/placement/candidate.ts';
import type {
  ClusterPolicy,
  PolicyVerdict,
  TaskPolicy,
} from '../../scheduler/placement/task-policy.ts';
import { policyLimits } from '../limits.ts';
import { type RuleDefinition, ruleText } from './definition.ts';
import {
  type Field,
  type FieldValue,
  type NodeFieldSource,
  nodeFields,
  taskFields,
  userFields,
  type Variable,
} from './fields.ts';

type Values = Readonly<Record<string, FieldValue>>;
export type Facts = Readonly<Record<Variable, Values>>;
type Result = boolean | number | { readonly error: string };

export interface CompiledRule extends RuleDefinition {
  /** The names of the fields on which the result depends. */
  readonly reads: Readonly<Record<Variable, readonly string[]>>;
  /** The node fields that the expression tests with `has()`. */
  readonly testedNodeFields: readonly string[];
  evaluate(facts: Facts): Result;
}

/** A map that is emptied when it is full. Long keys are not stored, which bounds its memory. */
class Cache<Value> {
  static readonly #keyLengthMax = 512;
  readonly #values = new Map<string, Value>();

  get(key: string, compute: () => Value): Value {
    const known = this.#values.get(key);
    if (known !== undefined) return known;
    const value = compute();
    if (this.#values.size >= policyLimits.cachedResultsMax) this.#values.clear();
    if (key.length <= Cache.#keyLengthMax) this.#values.set(key, value);
    return value;
  }
}

function valuesOf<Source>(
  fields: Readonly<Record<string, Field<Source>>>,
  names: readonly string[],
  source: Source,
): Values {
  const values: Record<string, FieldValue> = {};
  for (const name of names) values[name] = fields[name]?.read(source);
  return values;
}

const sourceOf = (name: string) => nodeFields[name]?.source ?? 'admin';
const isPermanent = (name: string) => sourceOf(name) === 'admin' || sourceOf(name) === 'profile';
/** Until a node registers, its profile holds placeholders, which rules must not read. */
const isKnown = (node: Candidate, name: string) =>
  node.hasRegistered !== false || sourceOf(name) !== 'profile';

/** The values of the task and the user. */
type Subject = Omit<Facts, 'node'>;

/** A rule of an applied policy, with its cached results and its count of warnings. */
export class ActiveRule {
  readonly policy: string;
  readonly rule: CompiledRule;
  /** Attempts that were assigned although they violated this `warn` rule. */
  warningCount = 0;
  lastWarnedTaskId: string | null = null;
  readonly #results = new Cache<Result>();

  constructor(policy: string, rule: CompiledRule) {
    this.policy = policy;
    this.rule = rule;
  }

  readsFrom(source: NodeFieldSource): boolean {
    return this.rule.reads.node.some((name) => sourceOf(name) === source);
  }

  /** Returns a cache key, which consists of the task and user fields that this rule reads. */
  keyOf({ task, user }: Subject): string {
    const { reads } = this.rule;
    const values = [
      ...reads.task.map((name) => task[name]),
      ...reads.user.map((name) => user[name]),
    ];
    return JSON.stringify(values);
  }

  /** @param key The result of `keyOf` for the subject. */
  result(subject: Subject, key: string, node: Values): Result {
    const nodeKey = JSON.stringify(node);
    return this.#results.get(key + nodeKey, () => this.rule.evaluate({ ...subject, node }));
  }

  detail(result: Result): string {
    const { message } = this.rule;
    return typeof result === 'object'
      ? `${message} (cannot be evaluated: ${result.error})`
      : message;
  }

  describe(result: Result): string {
    return ruleText(this.detail(result), this.rule.name, this.policy);
  }
}

/** A `place` or `prefer` rule, applied to one class of tasks. */
interface BoundRule {
  readonly active: ActiveRule;
  readonly key: string;
}

/** The combined result of some rules for a class of tasks and a node. */
interface Outcome {
  readonly refusal: string | null;
  readonly permanentRefusal: string | null;
  readonly preference: number;
  readonly violatedWarnRules: readonly ActiveRule[];
}

const neutral: Outcome = {
  refusal: null,
  permanentRefusal: null,
  preference: 0,
  violatedWarnRules: [],
};

/** The cached results of a class of tasks on one node. */
interface NodeOutcomes {
  readonly node: Candidate;
  readonly revision: number | undefined;
  /** The result of the rules that do not read the number of tasks. */
  readonly base: Outcome;
  /** The results of all rules, by the number of tasks on the node. */
  readonly byLoad: Outcome[];
}

/** Rounds a score, so that it reads well and floating-point noise does not break ties. */
const rounded = (score: number) => Math.round(score * 1e9) / 1e9;

/** The rules of all policies. */
export class PolicySet implements ClusterPolicy {
  readonly readsMeasurements: boolean;
  readonly readsLoad: boolean;
  readonly readsPings: boolean;
  readonly rules: readonly ActiveRule[];
  readonly #userNameOf: (owner: string) => string;
  readonly #taskFieldNames: readonly string[];
  readonly #userFieldNames: readonly string[];
  readonly #bySubject = new Cache<TaskClass>();
  readonly #byKey = new Cache<TaskClass>();
  readonly #nodeCache: NodeCache = { size: 0, maps: [] };

  constructor(rules: readonly ActiveRule[], userNameOf: (owner: string) => string) {
    this.rules = rules;
    this.#userNameOf = userNameOf;
    const reads = (source: NodeFieldSource) => rules.some((rule) => rule.readsFrom(source));
    this.readsLoad = reads('scheduler');
    this.readsPings = reads('ping');
    // GPU fields count as measurements, because heartbeats update the GPUs in a node's profile.
    const readsGpus = rules.some(({ rule }) =>
      rule.reads.node.some((one) => one.startsWith('gpu')),
    );
    this.readsMeasurements = this.readsPings || reads('metrics') || reads('outcomes') || readsGpus;
    this.#taskFieldNames = [...new Set(rules.flatMap(({ rule }) => rule.reads.task))];
    this.#userFieldNames = [...new Set(rules.flatMap(({ rule }) => rule.reads.user))];
  }

  forTask(spec: TaskSpec, owner: string, role: ApiRole): TaskPolicy {
    const name = this.#userFieldNames.includes('name') ? this.#userNameOf(owner) : '';
    const subject = {
      task: valuesOf(taskFields, this.#taskFieldNames, spec),
      user: valuesOf(userFields, this.#userFieldNames, { name, owner, role }),
    };
    return this.#bySubject.get(JSON.stringify(subject), () => this.#classOf(subject));
  }

  /** Whether an enforced `place` rule that reads only node fields fails for the node. */
  excludes(node: Candidate): boolean {
    return this.rules.some((active) => {
      const { kind, mode, reads } = active.rule;
      if (kind !== 'place' || mode !== 'enforce' || reads.task.length + reads.user.length > 0)
        return false;
      const names = reads.node.filter((name) => isKnown(node, name));
      return (
        active.result({ task: {}, user: {} }, '[]', valuesOf(nodeFields, names, node)) !== true
      );
    });
  }

  #classOf(subject: Subject): TaskClass {
    const bound = this.rules.map((active) => ({ active, key: active.keyOf(subject) }));
    const isAdmit = ({ active }: BoundRule) => active.rule.kind === 'admit';
    const admissions = bound
      .filter(isAdmit)
      .map(({ active, key }) => ({ active, result: active.result(subject, key, {}) }));
    const placing = bound.filter((one) => !isAdmit(one));
    const results = JSON.stringify(admissions.map(({ result }) => (result === true ? 1 : result)));
    const onHost =
      subject.task['host_network'] === false
        ? this.#classOf({ ...subject, task: { ...subject.task, host_network: true } })
        : null;
    const key = results + placing.map((one) => one.key).join('') + (onHost?.key ?? '');
    return this.#byKey.get(
      key,
      () => new TaskClass(key, subject, { admissions, placing }, this.#nodeCache, onHost),
    );
  }
}

/** Bounds the per-node results of all classes together. */
interface NodeCache {
  size: number;
  /** The maps that have entries. */
  readonly maps: Map<Candidate, NodeOutcomes>[];
}

interface Admission {
  readonly active: ActiveRule;
  readonly result: Result;
}

/** Tasks that have the same admission results, and the same values for all other rules. */
class TaskClass implements TaskPolicy {
  readonly key: string;
  readonly rejection: string | null;
  readonly warnings: readonly string[];
  readonly hasPreference: boolean;
  readonly onHostNetwork: TaskPolicy | null;
  readonly #subject: Subject;
  readonly #admissions: readonly Admission[];
  readonly #warned: readonly Admission[];
  readonly #placing: readonly BoundRule[];
  readonly #baseRules: readonly BoundRule[];
  readonly #loadRules: readonly BoundRule[];
  readonly #nodes = new Map<Candidate, NodeOutcomes>();
  /** Placement checks the same node several times in a row. */
  #last: NodeOutcomes | undefined;
  readonly #nodeCache: NodeCache;

  constructor(
    key: string,
    subject: Subject,
    { admissions, placing }: { admissions: readonly Admission[]; placing: readonly BoundRule[] },
    nodeCache: NodeCache,
    onHostNetwork: TaskPolicy | null,
  ) {
    this.onHostNetwork = onHostNetwork;
    this.key = key;
    this.#subject = subject;
    this.#admissions = admissions;
    this.#placing = placing;
    this.#nodeCache = nodeCache;
    this.#baseRules = placing.filter(({ active }) => !active.readsFrom('scheduler'));
    this.#loadRules = placing.filter(({ active }) => active.readsFrom('scheduler'));
    const violated = (mode: RuleDefinition['mode']) =>
      admissions.filter(({ active, result }) => result !== true && active.rule.mode === mode);
    const describe = ({ active, result }: Admission) => active.describe(result);
    this.rejection = violated('enforce').map(describe).join('; ') || null;
    this.#warned = violated('warn');
    this.warnings = this.#warned.map(describe);
    this.hasPreference = placing.some(
      ({ active: { rule } }) => rule.kind === 'prefer' && rule.mode === 'enforce',
    );
  }

  refusal(node: Candidate): string | null {
    return this.#outcomeOn(node).refusal;
  }

  permanentRefusal(node: Candidate): string | null {
    return this.#outcomeOn(node).permanentRefusal;
  }

  preference(node: Candidate): number {
    return this.#outcomeOn(node).preference;
  }

  verdicts(node: Candidate): readonly PolicyVerdict[] {
    const placing = this.#placing.map((one) => ({ ...one, result: this.#result(one, node) }));
    return [...this.#admissions, ...placing].map(({ active, result }) => ({
      policy: active.policy,
      rule: active.rule.name,
      kind: active.rule.kind,
      mode: active.rule.mode,
      pass: result === true || typeof result === 'number',
      ...(typeof result === 'number' && { score: rounded(result) }),
      detail: active.detail(result),
    }));
  }

  onAssigned(taskId: string, node: Candidate): void {
    for (const { active } of this.#warned) countWarning(active, taskId);
    for (const active of this.#outcomeOn(node).violatedWarnRules) countWarning(active, taskId);
  }

  #outcomeOn(node: Candidate): Outcome {
    if (this.#placing.length === 0) return neutral;
    let known = this.#last?.node === node ? this.#last : this.#nodes.get(node);
    if (known?.revision === undefined || known.revision !== node.revision) {
      if (known === undefined) this.#reserveEntry();
      const base = this.#combine(neutral, this.#baseRules, node);
      known = { node, revision: node.revision, base, byLoad: [] };
      this.#nodes.set(node, known);
    }
    this.#last = known;
    if (this.#loadRules.length === 0) return known.base;
    return (known.byLoad[node.attemptCount] ??= this.#combine(known.base, this.#loadRules, node));
  }

  #reserveEntry(): void {
    const cache = this.#nodeCache;
    if (cache.size >= policyLimits.cachedNodeResultsMax) {
      for (const map of cache.maps.splice(0)) map.clear();
      cache.size = 0;
    }
    if (this.#nodes.size === 0) cache.maps.push(this.#nodes);
    cache.size += 1;
  }

  #combine(before: Outcome, rules: readonly BoundRule[], node: Candidate): Outcome {
    let { refusal, permanentRefusal, preference, violatedWarnRules } = before;
    for (const bound of rules) {
      const { active } = bound;
      const result = this.#result(bound, node);
      if (result === true) continue;
      if (active.rule.mode === 'warn') {
        if (typeof result !== 'number') violatedWarnRules = [...violatedWarnRules, active];
      } else if (active.rule.kind === 'prefer') {
        preference += typeof result === 'number' ? result : Number.NEGATIVE_INFINITY;
      } else {
        refusal ??= active.describe(result);
        if (permanentRefusal === null && this.#alwaysFails(bound, node))
          permanentRefusal = active.describe(result);
      }
    }
    return { refusal, permanentRefusal, preference: rounded(preference), violatedWarnRules };
  }

  #result({ active, key }: BoundRule, node: Candidate, isUsed = isKnown): Result {
    const names = active.rule.reads.node.filter((name) => isUsed(node, name));
    return active.result(this.#subject, key, valuesOf(nodeFields, names, node));
  }

  /**
   * Whether a rule that fails now fails for all values of the fields that may still change. The rule
   * is evaluated without those fields. CEL's `&&` and `||` ignore an error in an operand that does not
   * affect the result, so false is then final. That does not hold if `has()` tests such a field.
   */
  #alwaysFails(bound: BoundRule, node: Candidate): boolean {
    const { reads, testedNodeFields } = bound.active.rule;
    const isSettled = (_node: Candidate, name: string) => isPermanent(name) && isKnown(node, name);
    if (reads.node.every((name) => isSettled(node, name))) return true;
    if (!testedNodeFields.every((name) => isSettled(node, name))) return false;
    return this.#result(bound, node, isSettled) === false;
  }
}

function countWarning(active: ActiveRule, taskId: string): void {
  active.warningCount += 1;
  active.lastWarnedTaskId = taskId;
}
