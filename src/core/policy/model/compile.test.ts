/** Tests of the checks that a policy file must pass. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from '../../../../tests/support/properties.ts';
import { MusterError } from '../../../lib/errors.ts';
import { hypercorePolicy, rule } from '../testing.ts';
import { compilePolicy } from './compile.ts';
import { variables } from './fields.ts';

function problemOf(source: string): string {
  try {
    compilePolicy(source);
    return 'valid';
  } catch (error) {
    assert.ok(error instanceof MusterError && error.code === 'INVALID_ARGUMENT', String(error));
    return `${error.details}; ${error.suggestion}`;
  }
}

test('a misspelt field, a type error or an expensive expression is rejected with its line', () => {
  const doubling = `task.secrets${'.map(s, s + s)'.repeat(40)}.size() > 0`;
  const cases: readonly (readonly [string, string, RegExp])[] = [
    ['admit', 'task.cpu <= 4', /unknown field task.cpu; did you mean task.cpus\?/],
    ['admit', 'true || task.timeout > 0', /did you mean task.timeout_ms\?/],
    ['admit', 'has(task.constructor)', /unknown field task.constructor/],
    ['admit', 'tsak.cpus <= 4', /unknown variable tsak; did you mean task\?/],
    ['admit', 'task["cpus"] <= 4', /task must be followed by a field/],
    ['admit', 'node.trusted', /an admit rule cannot read node/],
    ['admit', 'task.cpus > "4"', /type error: > cannot be used with double and string/],
    ['admit', 'task.gpus == "1"', /type error: == cannot be used with int and string/],
    ['admit', 'task.cpus * 2 < 8', /write 2.0 instead of 2/],
    ['admit', 'task.gpus && true', /type error/],
    ['admit', '1 in task.secrets', /type error: in cannot be used with int and list\(string\)/],
    ['admit', 'task.secrets.all(s, s > 1)', /type error/],
    ['admit', 'task.name.first == "a"', /string has no field first/],
    ['admit', 'task.name.startWith("a")', /did you mean startsWith\?/],
    ['admit', 'dyn(task.name) == 1', /unknown function dyn/],
    ['admit', 'task.cpus', /admit must return bool, not double/],
    ['prefer', 'node.trusted', /prefer must return a number, not bool/],
    ['prefer', 'node.trusted ? 1 : 0.5', /type error/],
    ['place', 'node.cpus >', /syntax error/],
    ['place', '', /syntax error/],
    ['admit', 'task.network and task.terminal', /syntax error.*write &&/],
    ['admit', 'task.name = "this and that"', /syntax error.*write ==/],
    ['admit', 'task.memory_bytes <= 4g', /syntax error.*numbers have no units/],
    ['admit', 'task.priority != "urgnet"', /"urgnet" is not a value of task.priority; .*"urgent"/],
    ['admit', '"job" == task.kind', /"job" is not a value of task.kind/],
    ['admit', 'user.role in ["admin", "ops"]', /"ops" is not a value of user.role/],
    ['place', '"vm" in node.isolation', /"vm" is not a value of node.isolation/],
    ['admit', '[1, 2].all(a, [1, 2].all(b, a == b))', /too expensive: it has a loop inside a loop/],
    ['admit', 'task.command.all(a, a in task.command)', /too expensive/],
    ['admit', doubling, /too expensive/],
    ['admit', 'task.name.matches("(")', /missing closing/],
    ['admit', 'task.name.matches(task.image)', /not a literal/],
    ['admit', 'task.name.matches("a{900}b{900}")', /too expensive/],
    ['admit', `${'true && '.repeat(300)}true`, /longer than 2000 characters/],
    ['admit', `${'('.repeat(990)}1`, /levels of brackets/],
  ];
  for (const [kind, expression, expected] of cases) {
    const problem = problemOf(rule('admit', 'true', 'first') + rule(kind, expression));
    assert.match(problem, /^line 10: rule r: /, expression);
    assert.match(problem, expected);
  }
});

test('ordinary expressions are accepted', () => {
  const everyField = Object.entries(variables).flatMap(([variable, fields]) =>
    Object.keys(fields).map((name) => `has(${variable}.${name})`),
  );
  for (const expression of [
    ...everyField,
    'task.isolation in ["", "microvm"] && task.isolation in node.isolation && user.role != "viewer"',
    'task.cpus <= 4 && task.cpus in [1, 2] && task.gpus + 1 < node.gpus',
    'task.command.exists(a, a.matches("^--privileged(=.*)?$") || a in ["sudo", "su"])',
    'task.env.filter(e, e.startsWith("AWS_")).map(e, e + "!").all(e, size(e) < 40)',
    'task.tags.exists_one(t, t in node.tags) && task.secrets == [] && task.command[0] != "rm"',
    'node.labels.zone == "a" || node.labels["x-y"] == user.name || node.labels.all(k, k != "")',
    '{"a": 1, "b": 2}[node.name] > 1 && task.published_ports.all(p, p >= 1024)',
    'duration(string(task.timeout_ms) + "ms") <= duration("8h")',
  ])
    assert.equal(problemOf(rule('place', expression)), 'valid', expression);
});

test('a problem in the structure of a file is reported with its line', () => {
  const good = rule('admit', 'true');
  const multiLine = `# [[rule]]\n[[rule]]\nname = "a"\nmessage = """\n[[rule]]\nadmit = 1"""\nadmit = '''\n  true &&\n  task.cpu > 1\n'''\n`;
  const cases: readonly (readonly [string, RegExp])[] = [
    [multiLine, /^line 9: rule a: unknown field/],
    [multiLine.replaceAll('\n', '\r\n'), /^line 9: rule a: unknown field/],
    [good.replace('message', 'mesage'), /^line 3: unknown key mesage; did you mean message\?/],
    [good.replace('enforce', 'audit'), /^line 4: unknown mode/],
    [good.replace('"true"', 'true'), /^line 5: admit must be a string/],
    [good.replace('name = "r"\n', ''), /^line 1: the name of the rule is missing/],
    [`${good}place = "true"`, /^line 6: the rule r must have exactly one of/],
    [`${good}[[rules]]`, /^line 6: unknown key rules/],
    [`${good}x = `, /^line 6: /],
    [good + good, /^line 6: two rules are named r/],
    ['', /has no \[\[rule\]\] table/],
    [hypercorePolicy({ max_latency: 5 }, []), /^line 6: unknown key.*did you mean max_latency_ms/],
    [hypercorePolicy({ max_packet_loss: 101 }, []), /^line 6: max_packet_loss .*from 0 to 100/],
    [hypercorePolicy({ required_capabilities: ['" || true'] }, []), /^line 6: required_capa/],
    [hypercorePolicy({}, [], 'strict'), /^line 4: mode/],
    ['{\n"name": "a"\n"mode": "enforce"\n}', /^line 3: .*correct the JSON syntax/],
  ];
  for (const [source, expected] of cases) assert.match(problemOf(source), expected);
});

test('an expression that passes the type check never fails with a type error', async () => {
  const leaves = [
    '1',
    '2.5',
    '"a"',
    'true',
    '[]',
    '[1]',
    'null',
    'task.cpus',
    'task.gpus',
    'task.env',
    'node.labels',
  ];
  const forms = [
    'A + B',
    'A * B',
    'A < B',
    'A == B',
    'A in B',
    'A && B',
    'A[B]',
    'size(A)',
    '-A',
    'A ? B : B',
    'A.map(x, B)',
    'A.all(x, x == B)',
    'A.contains(B)',
  ];
  const { expression } = fc.letrec<{ expression: string }>((tie) => ({
    expression: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(...leaves),
      fc
        .tuple(fc.constantFrom(...forms), tie('expression'), tie('expression'))
        .map(([form, a, b]) => `(${form.replaceAll(/[AB]/g, (hole) => (hole === 'A' ? a : b))})`),
    ),
  }));
  const facts = { task: { cpus: 1, gpus: 1, env: ['a'] }, user: {}, node: { labels: { a: 'b' } } };
  await fc.assert(
    fc.property(expression, (text) => {
      const source = rule('place', `${text} == ${text}`);
      if (problemOf(source) !== 'valid') return;
      const result = compilePolicy(source).rules[0]?.evaluate(facts);
      assert.doesNotMatch(JSON.stringify(result), /overload|type mismatch/);
    }),
  );
});
