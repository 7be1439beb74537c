/** Tests of placeholder substitution and shell quoting in job array templates. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { fillPath, fillText, parseScript, scriptText } from './placeholders.ts';
import { specOf } from './template.ts';

test('placeholders select path components as in GNU parallel', () => {
  const parts = (text: string) => fillText('{}|{.}|{/}|{//}|{/.}|{#}|{x}', text, 7);
  assert.equal(parts('a/b.c/d.tar.gz'), 'a/b.c/d.tar.gz|a/b.c/d.tar|d.tar.gz|a/b.c|d.tar|7|{x}');
  assert.equal(parts('.bashrc'), '.bashrc||.bashrc|.||7|{x}');
  assert.equal(parts('/x'), '/x|/x|x|/|x|7|{x}');
  assert.equal(parts('a.b/c'), 'a.b/c|a.b/c|c|a.b|c|7|{x}');
});

test('a value reaches the program unchanged, whatever its content and the surrounding quotes', () => {
  const value = ` a'b"c $(id) \`id\` \\ * .x`;
  const run = (script: string) => {
    const { command } = specOf({ command: ['bash', '-c', script] }, { values: [value] }, 1, true);
    const [program = '', ...args] = command;
    const output = execFileSync(program, args, { encoding: 'utf8' });
    const printed = scriptText(parseScript(script), { values: [value], index: 1 });
    assert.equal(execFileSync(program, ['-c', printed], { encoding: 'utf8' }), output, printed);
    return output;
  };
  for (const script of [
    'printf %s {}',
    'printf %s "{}"',
    "printf %s '{}'",
    'printf %s "$(printf %s {})"',
    'printf %s "$(printf %s "{}")"',
    'printf %s "$(printf %s \'{}\')"',
    '(printf %s {})',
    'f() { printf %s {1}; }; f other',
    "printf %s $'{}'",
    ": $'\\''; printf %s {}",
    "echo it\\'s >/dev/null; printf %s {}",
  ]) {
    assert.equal(run(script), value, script);
  }
  assert.equal(run("printf '%s-%s' {#} $(( ({#} + 1) * 2 ))"), '1-4');
  assert.equal(run("printf '<{.}>'"), `<${value.slice(0, -2)}>`);
  assert.equal(run('printf \'%s,\' {#} "$((1+{#}))" {}'), `1,2,${value},`);
});

test('a path is repeated for each value, and omitted if its position has no value', () => {
  const element = { values: ['a.x', 'b.y'], index: 3 };
  assert.deepEqual(fillPath('{#}/{.}', element), ['3/a', '3/b']);
  assert.deepEqual(fillPath('{1.}-{-1}', element), ['a-b.y']);
  assert.deepEqual(fillPath('out/{3}', element), []);
});

test('positions are replaced only for an item with values, and never in a shell parameter', () => {
  const spec = { command: ['x', 'a{2}', '${1}'] };
  assert.deepEqual(specOf(spec, { text: 'b' }, 1).command, spec.command);
  assert.deepEqual(specOf(spec, { values: ['b', 'c'] }, 1).command, ['x', 'ac', '${1}']);
});

test('an item sets the command, outputs, inputs and node, and inherits the rest of the template', () => {
  const file = { path: 'a', sha256: '0'.repeat(64), size_bytes: 1 };
  const spec = { command: ['x', '{}'], outputs: ['{.}.png'], requirements: { tags: ['gpu'] } };
  assert.deepEqual(specOf(spec, { text: 'a.jpg', inputs: [file], node: 'n' }, 1), {
    command: ['x', 'a.jpg'],
    outputs: ['a.png'],
    inputs: [file],
    requirements: { tags: ['gpu'], node: 'n' },
  });
  assert.deepEqual(specOf(spec, { node: 'n' }, 1).command, ['x', '{}']);
  assert.equal(specOf(spec, undefined, 1), spec);
});
