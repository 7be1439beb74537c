/**
 * Checks the names and types in a parsed CEL expression, and estimates its worst-case cost. The CEL
 * library does neither. Function signatures come from the library's environment.
 */

import type { CelEnv, parse } from '@bufbuild/cel';
import { taskLimits } from '../../../domain/tasks/limits.ts';
import { mostSimilar, suggestionFor } from '../../../lib/suggestions.ts';
import { policyLimits } from '../limits.ts';
import { enumerations, type Field, type Variable, variables } from './fields.ts';

type Expr = ReturnType<typeof parse>['expr'];
type Part<Case> = Extract<Expr['exprKind'], { case: Case }>['value'];

/** A problem in an expression. `id` identifies the node of the syntax tree. */
export class ExpressionError extends Error {
  readonly id: bigint;
  readonly suggestion: string;

  constructor({ id }: Pick<Expr, 'id'>, problem: string, suggestion: string) {
    super(problem);
    this.id = id;
    this.suggestion = suggestion;
  }
}

/** The type and the maximum size of a value, which are known before evaluation. */
interface Shape {
  /** A CEL type name without parameters, such as `int` or `list`. */
  readonly type: string;
  /** The elements of a list, or the values of a map. Absent for an empty literal. */
  readonly element?: Shape | undefined;
  /** The keys of a map. */
  readonly key?: Shape | undefined;
  /** Upper bounds on the entries of a list or map, and on the characters in the whole value. */
  readonly entries: number;
  readonly characters: number;
}

const scalar = (type: string, characters = 0): Shape => ({ type, entries: 0, characters });
const bool = scalar('bool');
const numeric = new Set(['int', 'uint', 'double']);
const constantTypes = {
  boolValue: 'bool',
  int64Value: 'int',
  uint64Value: 'uint',
  doubleValue: 'double',
  stringValue: 'string',
  bytesValue: 'bytes',
  nullValue: 'null_type',
  durationValue: 'google.protobuf.Duration',
  timestampValue: 'google.protobuf.Timestamp',
};

/** Bounds for fields that declare none: at most 64 entries, each no longer than a path. */
const entriesDefault = 64;
const textLengthMax = taskLimits.pathLengthMax;
const charactersPerStep = 100;
/** Matching a regular expression is this many times slower than comparing strings. */
const matchFactor = 20;
const fieldsHint = 'see docs/reference/policy-fields.md';

function shapeOf({ type, entriesMax }: Pick<Field<never>, 'type' | 'entriesMax'>): Shape {
  if (!type.includes('(')) return scalar(type, type === 'string' ? textLengthMax : 0);
  const entries = entriesMax ?? entriesDefault;
  if (type === 'list(int)') return { type: 'list', element: scalar('int'), entries, characters: 0 };
  const characters = Math.min(entries * textLengthMax, taskLimits.specBytesMax);
  const element = scalar('string');
  if (type === 'list(string)') return { type: 'list', element, entries, characters };
  return { type: 'map', key: element, element, entries, characters };
}

function textOf({ type, key, element }: Shape): string {
  const parameters = [key, element].flatMap((one) => (one ? textOf(one) : []));
  const name = type.replace('google.protobuf.', '').toLowerCase();
  return parameters.length === 0 ? name : `${name}(${parameters.join(', ')})`;
}

function isSameType(a: Shape | undefined, b: Shape | undefined, mixesNumbers = false): boolean {
  if (a === undefined || b === undefined) return true;
  if (mixesNumbers && numeric.has(a.type) && numeric.has(b.type)) return true;
  return (
    a.type === b.type &&
    isSameType(a.key, b.key, mixesNumbers) &&
    isSameType(a.element, b.element, mixesNumbers)
  );
}

/** The shape of one of two values of the same type, or of their concatenation. */
function combined(a: Shape, b: Shape, bound: (a: number, b: number) => number): Shape {
  const either = (x?: Shape, y?: Shape) => (x && y ? combined(x, y, Math.max) : (x ?? y));
  return {
    type: a.type,
    key: either(a.key, b.key),
    element: either(a.element, b.element),
    entries: bound(a.entries, b.entries),
    characters: bound(a.characters, b.characters),
  };
}

const sum = (a: number, b: number) => a + b;
const isVariable = (name: string): name is Variable => Object.hasOwn(variables, name);

/** Checks one expression. `check` throws an `ExpressionError` for the first problem. */
export class TypeChecker {
  /** The fields that the expression reads or tests. */
  readonly reads = { task: new Set<string>(), user: new Set<string>(), node: new Set<string>() };
  /** The node fields that the expression tests with `has()`. */
  readonly testedNodeFields = new Set<string>();
  readonly #env: CelEnv;
  readonly #allowed: readonly Variable[];
  readonly #checkPattern: (pattern: string) => string | null;
  readonly #locals = new Map<string, Shape>();
  /** How often the current subexpression may be evaluated, or null outside a loop. */
  #iterations: number | null = null;
  #steps = 0;

  /** @param checkPattern Returns the problem with a regular expression, or null. */
  constructor(
    env: CelEnv,
    allowed: readonly Variable[],
    checkPattern: (pattern: string) => string | null,
  ) {
    this.#env = env;
    this.#allowed = allowed;
    this.#checkPattern = checkPattern;
  }

  /** Returns the name of the expression's type. */
  check(expr: Expr): string {
    return textOf(this.#visit(expr));
  }

  #visit(expr: Expr | undefined): Shape {
    if (expr === undefined) throw new Error('the CEL parser returned an incomplete expression');
    this.#spend(expr, 1);
    const { exprKind: kind } = expr;
    switch (kind.case) {
      case 'constExpr': {
        const constant = kind.value.constantKind;
        const hasLength = constant.case === 'stringValue' || constant.case === 'bytesValue';
        const type = constantTypes[constant.case ?? 'nullValue'];
        return scalar(type, hasLength ? constant.value.length : 0);
      }
      case 'identExpr':
        return this.#identifier(expr, kind.value.name);
      case 'selectExpr':
        return this.#select(expr, kind.value);
      case 'callExpr':
        return this.#call(expr, kind.value);
      case 'listExpr':
        return this.#list(expr, kind.value.elements);
      case 'structExpr':
        return this.#map(expr, kind.value);
      case 'comprehensionExpr':
        return this.#loop(expr, kind.value);
      default:
        throw new ExpressionError(expr, 'unsupported syntax', 'see docs/guides/policies.md');
    }
  }

  #spend(expr: Expr, steps: number): void {
    this.#steps += steps * (this.#iterations ?? 1);
    if (this.#steps <= policyLimits.evaluationStepsMax) return;
    throw new ExpressionError(
      expr,
      `the expression is too expensive: it could take more than ${policyLimits.evaluationStepsMax} steps`,
      'use fewer loops, and do not search a long list inside a loop',
    );
  }

  #identifier(expr: Expr, name: string): Shape {
    const local = this.#locals.get(name);
    if (local) return local;
    const allowed = this.#allowed.join(', ');
    if (!isVariable(name)) {
      const otherwise = `use a field of ${allowed}, and put strings in quotes`;
      const suggestion = suggestionFor(name, this.#allowed, otherwise);
      throw new ExpressionError(expr, `unknown variable ${name}`, suggestion);
    }
    throw new ExpressionError(expr, `${name} must be followed by a field`, fieldsHint);
  }

  #select(expr: Expr, { operand, field, testOnly }: Part<'selectExpr'>): Shape {
    const name = operand?.exprKind.case === 'identExpr' ? operand.exprKind.value.name : '';
    if (!isVariable(name) || this.#locals.has(name)) {
      const map = this.#visit(operand);
      if (map.type !== 'map')
        throw new ExpressionError(
          expr,
          `type error: ${textOf(map)} has no field ${field}`,
          fieldsHint,
        );
      return testOnly ? bool : this.#elementOf(expr, map, map.element);
    }
    if (!this.#allowed.includes(name))
      throw new ExpressionError(expr, `an admit rule cannot read ${name}`, 'use a place rule');
    const fields = variables[name];
    const found = Object.hasOwn(fields, field) ? fields[field] : undefined;
    if (found === undefined) {
      const all = Object.keys(fields);
      const similar = all.find((one) => one.startsWith(field)) ?? mostSimilar(field, all);
      const suggestion = similar
        ? `did you mean ${name}.${similar}?`
        : `${name} has the fields ${all.join(', ')}`;
      throw new ExpressionError(expr, `unknown field ${name}.${field}`, suggestion);
    }
    this.reads[name].add(field);
    if (testOnly && name === 'node') this.testedNodeFields.add(field);
    return testOnly ? bool : shapeOf(found);
  }

  /** One entry can be as large as the whole list or map. */
  #elementOf(expr: Expr, { characters }: Shape, element: Shape | undefined): Shape {
    if (element) return { ...element, characters };
    throw new ExpressionError(expr, 'the list or map is always empty', 'remove this part');
  }

  #list(expr: Expr, elements: readonly (Expr | undefined)[]): Shape {
    const shapes = elements.map((one) => this.#visit(one));
    const [first] = shapes;
    const other = shapes.find((one) => !isSameType(first, one));
    if (first && other) throw mismatch(expr, 'a list or map', [first, other]);
    return {
      type: 'list',
      element: first && shapes.reduce((a, b) => combined(a, b, Math.max)),
      entries: shapes.reduce((total, one) => total + 1 + one.entries, 0),
      characters: shapes.reduce((total, one) => total + one.characters, 0),
    };
  }

  #map(expr: Expr, { messageName, entries }: Part<'structExpr'>): Shape {
    if (messageName !== '')
      throw new ExpressionError(expr, `unknown type ${messageName}`, 'use a map: {"key": value}');
    const keys = this.#list(
      expr,
      entries.map(({ keyKind }) => (keyKind.case === 'mapKey' ? keyKind.value : undefined)),
    );
    const values = this.#list(
      expr,
      entries.map(({ value }) => value),
    );
    const characters = keys.characters + values.characters;
    return { ...values, type: 'map', key: keys.element, characters };
  }

  /** Checks a macro such as `all`, `exists` or `map`, which the parser has expanded. */
  #loop(expr: Expr, loop: Part<'comprehensionExpr'>): Shape {
    if (this.#iterations !== null) {
      const problem = 'the expression is too expensive: it has a loop inside a loop';
      throw new ExpressionError(expr, problem, 'use the `in` operator instead of the inner loop');
    }
    const range = this.#visit(loop.iterRange);
    if (range.type !== 'list' && range.type !== 'map') throw mismatch(expr, 'a loop', [range]);
    const iterations = Math.max(1, range.entries);
    // Estimate each entry at the average length. Multiplied by the iterations, that gives the cost of
    // the whole range.
    const average = { ...range, characters: range.characters / iterations };
    const initial = this.#visit(loop.accuInit);
    this.#locals.set(loop.iterVar, this.#elementOf(expr, average, range.key ?? range.element));
    this.#locals.set(loop.accuVar, initial);
    this.#iterations = iterations;
    this.#visit(loop.loopCondition);
    const step = this.#visit(loop.loopStep);
    this.#iterations = null;
    const total = { entries: step.entries * iterations, characters: step.characters * iterations };
    this.#locals.set(loop.accuVar, { ...step, ...total });
    const result = this.#visit(loop.result);
    this.#locals.clear();
    return result;
  }

  #call(expr: Expr, { function: name, target, args }: Part<'callExpr'>): Shape {
    const shapes = [...(target ? [target] : []), ...args].map((one) => this.#visit(one));
    const [a = bool, b = bool, c = bool] = shapes;
    const demand = (isValid: boolean) => {
      if (!isValid) throw mismatch(expr, name.replaceAll(/^[_@]|_/g, ''), shapes);
    };
    switch (name) {
      case '_&&_':
      case '_||_':
      case '@not_strictly_false':
        demand(shapes.every(({ type }) => type === 'bool'));
        return bool;
      case '_?_:_':
        demand(a.type === 'bool' && isSameType(b, c));
        return combined(b, c, Math.max);
      case '_[_]':
        demand(
          a.type === 'list' ? b.type === 'int' : a.type === 'map' && isSameType(a.key, b, true),
        );
        return this.#elementOf(expr, a, a.element);
    }
    const characters = shapes.reduce((total, one) => total + one.characters, 0);
    const factor = name === 'matches' ? matchFactor : 1;
    this.#spend(expr, a.entries + b.entries + (characters * factor) / charactersPerStep);
    if (name === '_==_' || name === '_!=_') demand(isSameType(a, b, true));
    if (name === '@in') demand(isSameType(a, b.key ?? b.element, true));
    if (name === '_==_' || name === '_!=_' || name === '@in') {
      checkEnumeration(args[0], args[1]);
      checkEnumeration(args[1], args[0]);
    }
    if (name === 'matches') this.#checkMatches(expr, args.at(-1));
    const type = this.#resultOf(expr, name, target !== undefined, shapes);
    demand(type !== undefined && (name !== '_+_' || type !== 'list' || isSameType(a, b)));
    if (name === '_+_' && a.type === b.type) return combined(a, b, sum);
    // The text of a number or a timestamp has fewer than 40 characters.
    return scalar(type ?? '', type === 'string' || type === 'bytes' ? characters + 40 : 0);
  }

  /** Returns the result type of the matching overload, or undefined if there is none. */
  #resultOf(expr: Expr, name: string, isMethod: boolean, shapes: readonly Shape[]) {
    // `dyn` and `type` would defeat the type check.
    const overloads = name === 'dyn' || name === 'type' ? undefined : this.#env.funcs.find(name);
    if (overloads === undefined) {
      const all = [...this.#env.funcs].map((one) => one.name).filter((one) => one !== name);
      const suggestion = suggestionFor(name, all, 'see docs/guides/policies.md for the functions');
      throw new ExpressionError(expr, `unknown function ${name}`, suggestion);
    }
    return [...overloads].find(({ target, arguments: args }) => {
      const types = [...(target ? [target] : []), ...args].map((type) => type.name);
      return (
        isMethod === (target !== undefined) &&
        types.length === shapes.length &&
        types.every((type, at) => type === 'dyn' || type === shapes[at]?.type)
      );
    })?.result.name;
  }

  #checkMatches(expr: Expr, argument: Expr | undefined): void {
    const pattern = stringLiteralOf(argument);
    const problem =
      pattern === undefined ? 'the pattern is not a literal' : this.#checkPattern(pattern);
    if (problem !== null)
      throw new ExpressionError(expr, problem, 'pass a quoted RE2 pattern to matches()');
  }
}

/** Rejects a comparison of a field with a string, or a list of strings, that the field can never have. */
function checkEnumeration(field: Expr | undefined, other: Expr | undefined): void {
  if (field?.exprKind.case !== 'selectExpr' || other === undefined) return;
  const variable = field.exprKind.value.operand?.exprKind;
  if (variable?.case !== 'identExpr') return;
  const name = `${variable.value.name}.${field.exprKind.value.field}`;
  const values = enumerations.get(name);
  if (values === undefined) return;
  for (const one of other.exprKind.case === 'listExpr' ? other.exprKind.value.elements : [other]) {
    const text = stringLiteralOf(one);
    if (text === undefined || values.includes(text)) continue;
    const problem = `${JSON.stringify(text.slice(0, 64))} is not a value of ${name}`;
    const all = values.map((value) => JSON.stringify(value)).join(', ');
    throw new ExpressionError(one, problem, `use one of: ${all}`);
  }
}

function stringLiteralOf(expr: Expr | undefined): string | undefined {
  const constant =
    expr?.exprKind.case === 'constExpr' ? expr.exprKind.value.constantKind : undefined;
  return constant?.case === 'stringValue' ? constant.value : undefined;
}

function mismatch(expr: Expr, operation: string, shapes: readonly Shape[]): ExpressionError {
  const types = shapes.map(textOf);
  const suggestion =
    types.includes('int') && types.includes('double')
      ? 'CEL does not mix int and double here: write 2.0 instead of 2, or convert with double()'
      : `check the types: ${fieldsHint}`;
  const problem = `type error: ${operation} cannot be used with ${types.join(' and ') || 'no arguments'}`;
  return new ExpressionError(expr, problem, suggestion);
}
