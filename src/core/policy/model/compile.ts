/**
 * Parses a policy file and compiles its expressions. This module loads the CEL library, which takes about
 * 20 MB, so other modules import it dynamically.
 */

import { type CelInput, celEnv, isCelError, parse, plan } from '@bufbuild/cel';
import { RE2JS } from 're2js';
import { toMusterError } from '../../../lib/errors.ts';
import { policyLimits } from '../limits.ts';
import { invalidPolicy, type LocatedRule, lineAt, type PolicyDefinition } from './definition.ts';
import type { CompiledRule, Facts } from './evaluate.ts';
import { type FieldValue, type Variable, variables } from './fields.ts';
import { parseHypercorePolicy } from './hypercore-format.ts';
import { parseTomlPolicy } from './toml-format.ts';
import { ExpressionError, TypeChecker } from './type-check.ts';

export interface CompiledPolicy extends Omit<PolicyDefinition, 'rules'> {
  readonly rules: readonly CompiledRule[];
}

/** Throws INVALID_ARGUMENT with the line of the first problem. */
export function compilePolicy(text: string): CompiledPolicy {
  const source = text.replace(/^\uFEFF/, '');
  const isJson = source.trimStart().startsWith('{');
  const definition = isJson ? parseHypercorePolicy(source) : parseTomlPolicy(source);
  if (definition.rules.length > policyLimits.policyRulesMax) {
    const problem = `the file has ${definition.rules.length} rules; the limit is ${policyLimits.policyRulesMax}`;
    throw invalidPolicy(null, problem, 'combine related rules');
  }
  return { ...definition, rules: definition.rules.map(compileRule) };
}

/** Instructions in a compiled regular expression. Matching takes time in proportion to this. */
const patternSizeMax = 1000;
/** The patterns of the rule that is being evaluated. They are literals, compiled with the rule. */
let activePatterns: ReadonlyMap<string, RE2JS> = new Map();

const env = celEnv({
  re2: { compile: (pattern) => activePatterns.get(pattern) ?? RE2JS.compile(pattern) },
});

function compileRule({ lines: [first, last], ...rule }: LocatedRule): CompiledRule {
  const { name, kind, expression } = rule;
  const invalid = (offset: number, problem: string, suggestion: string) => {
    const line = Math.min(last, first + lineAt(expression, offset) - 1);
    return invalidPolicy(line, `rule ${name}: ${problem}`, suggestion);
  };
  if (expression.length > policyLimits.expressionLengthMax) {
    const problem = `the expression is longer than ${policyLimits.expressionLengthMax} characters`;
    throw invalid(0, problem, 'split it into several rules');
  }
  if (nestingOf(expression) > policyLimits.expressionNestingMax) {
    const problem = `the expression is too expensive: it has more than ${policyLimits.expressionNestingMax} levels of brackets`;
    throw invalid(0, problem, 'remove unnecessary brackets');
  }
  const patterns = new Map<string, RE2JS>();
  const allowed: Variable[] = kind === 'admit' ? ['task', 'user'] : ['task', 'user', 'node'];
  const checker = new TypeChecker(env, allowed, (pattern) => addPattern(patterns, pattern));
  let parsed: ReturnType<typeof parse> | undefined;
  let type: string;
  try {
    parsed = parse(expression);
    type = checker.check(parsed.expr);
  } catch (error) {
    if (error instanceof ExpressionError) {
      const offset = parsed?.sourceInfo?.positions[String(error.id)] ?? 0;
      throw invalid(offset, error.message, error.suggestion);
    }
    const { offset, problem } = syntaxProblem(expression, error);
    throw invalid(offset, `syntax error: ${problem}`, syntaxSuggestion(expression));
  }
  if (kind === 'prefer' ? type !== 'int' && type !== 'double' : type !== 'bool') {
    const [expected, example] =
      kind === 'prefer' ? ['a number', 'node.trusted ? 1 : 0'] : ['bool', 'task.cpus <= 4'];
    const problem = `type error: ${kind} must return ${expected}, not ${type}`;
    throw invalid(0, problem, `for example: ${example}`);
  }
  const run = plan(env, parsed);
  const { task, user, node } = checker.reads;
  return {
    ...rule,
    reads: { task: [...task], user: [...user], node: [...node] },
    testedNodeFields: [...checker.testedNodeFields],
    evaluate(facts) {
      activePatterns = patterns;
      const result = run({
        task: bindingOf('task', facts),
        user: bindingOf('user', facts),
        node: bindingOf('node', facts),
      });
      if (isCelError(result)) return { error: result.message.slice(0, 200) };
      if (typeof result === 'boolean') return result;
      const score = Number(result);
      return Math.abs(score) <= Number.MAX_SAFE_INTEGER
        ? score
        : { error: `the score ${score} is out of range` };
    },
  };
}

function withoutStrings(expression: string): string {
  return expression.replaceAll(/"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'/g, '');
}

/** Recognises the syntax of other languages and of Muster's flags. */
function syntaxSuggestion(expression: string): string {
  const code = withoutStrings(expression);
  if (/\b(and|or|not)\b/i.test(code)) return 'write &&, || and ! instead of and, or and not';
  if (/(?<![=!<>])=(?!=)/.test(code)) return 'write == to compare two values';
  if (/\b\d+([kmgt]i?b?|[hsd]|ms)\b/i.test(code))
    return 'numbers have no units: write 4 GiB as 4 * 1024 * 1024 * 1024, and 8 hours as 8 * 60 * 60 * 1000';
  return 'correct the CEL expression';
}

/** The deepest level of brackets outside of strings. Deep nesting makes the parser very slow. */
function nestingOf(expression: string): number {
  let depth = 0;
  let deepest = 0;
  for (const [bracket] of withoutStrings(expression).matchAll(/[()[\]{}]/g)) {
    depth = Math.max(0, depth + ('([{'.includes(bracket) ? 1 : -1));
    deepest = Math.max(deepest, depth);
  }
  return deepest;
}

function addPattern(patterns: Map<string, RE2JS>, pattern: string): string | null {
  try {
    const compiled = RE2JS.compile(pattern);
    patterns.set(pattern, compiled);
    return compiled.programSize() > patternSizeMax
      ? 'the expression is too expensive: its pattern is too large'
      : null;
  } catch (error) {
    return toMusterError(error).details ?? 'the pattern is not valid';
  }
}

/** Reads the parser's errors, which have the form `<input>:LINE:COLUMN: problem`. */
function syntaxProblem(expression: string, error: unknown) {
  const { details = '' } = toMusterError(error);
  const [, line = '1', problem = details] = /^<input>:(\d+):\d+: (.*)/s.exec(details) ?? [];
  const offset = expression.split('\n').slice(0, Number(line)).join('\n').length;
  return { offset, problem: problem.slice(0, 200) };
}

/** Converts the values of a variable. CEL takes an `int` as a bigint, and an absent field is omitted. */
function bindingOf(variable: Variable, facts: Facts): ReadonlyMap<string, CelInput> {
  const binding = new Map<string, CelInput>();
  for (const [name, value] of Object.entries(facts[variable])) {
    const isInteger = variables[variable][name]?.type === 'int';
    if (value !== undefined) binding.set(name, isInteger ? BigInt(Number(value)) : inputOf(value));
  }
  return binding;
}

function inputOf(value: NonNullable<FieldValue>): CelInput {
  if (typeof value !== 'object') return value;
  if (!Array.isArray(value)) return new Map(Object.entries(value));
  return value.map((entry: string | number) => (typeof entry === 'number' ? BigInt(entry) : entry));
}
