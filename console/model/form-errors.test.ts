/** Tests that a form shows the controller's errors without patterns and command line options. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { apiResources } from '../../src/client/api.ts';
import { compileValidator } from '../../src/platform/http/validation.ts';
import { adviceInForm, textAtField } from './form-errors.ts';

const labels = new Map([
  ['queue_if_unsatisfiable', 'Wait for a node'],
  ['nodes', 'Number of nodes'],
]);

test('advice names the field of an option, and omits an option that has no field', () => {
  for (const [suggestion, shown] of [
    [
      'see: muster nodes list; or wait for such a node: --queue-if-unsatisfiable',
      'see: muster nodes list; or wait for such a node: “Wait for a node”',
    ],
    ['lower --nodes, or add `--force`', 'lower “Number of nodes”'],
    ['add --force; or choose another name', 'choose another name'],
    ['add --force', null],
    ['run: muster keys create --role admin', 'run: muster keys create --role admin'],
  ] as const)
    assert.equal(adviceInForm(suggestion, labels), shown);
});

test('an invalid name or path is explained in words', () => {
  for (const [route, path, expected] of [
    ['POST /projects/plan', 'name', /begin with a lower-case letter or digit/],
    ['POST /alerts/channels', 'name', /digits and "-", at most 32 in all/],
    ['POST /services', 'name', /must not begin or end with "-"/],
    ['POST /users', 'name', /begin with a lower-case letter or "_"/],
    ['POST /nodes/:id/lending', 'share.properties.path', /absolute path/],
    ['POST /nodes/:id/labels', 'labels.items', /NAME=VALUE/],
  ] as const) {
    const endpoints = Object.values(apiResources).flatMap((it): object[] => Object.values(it));
    const { input } = Object(endpoints.find((it) => Object(it).route === route));
    const schema = path.split('.').reduce((it, name) => it[name], input.properties ?? input);
    const {
      message,
      details,
      suggestion = null,
    } = Object(compileValidator({ schema })('My Shop')).error;
    const text = textAtField({ message, details, suggestion }, labels);
    assert.match(text, expected);
    assert.doesNotMatch(text, /[$^[]|field description/);
  }
});
