/** Tests the translation of other tools' commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { expandAlias } from './aliases.ts';

const expand = (line: string) => expandAlias(line.split(' ')).join(' ');

test('the commands of Docker and kubectl become Muster’s', () => {
  for (const [line, expected] of Object.entries({
    'node inspect nas': 'nodes show nas',
    'describe node nas': 'nodes show nas',
    'get svc -o json': 'services -o json',
    'delete job': 'rm job',
    'volume backup db -o db.tar': 'volumes export db db.tar',
    'volume backup db -o json': 'volumes backup db -o json',
    'backup ls shop': 'volumes snapshots shop',
    'promote shop --yes': 'volumes promote shop --yes',
    'promote --yes': 'admin promote --yes',
    'container ls': 'ps',
    'user add ben': 'admin users create ben',
    'service scale web=2': 'scale web=2',
    'compose -f a.yaml up -d': 'deploy -f a.yaml -d',
    'run -d --name web -p 80:80 nginx': 'deploy --create-only -d --name web -p 80:80 nginx',
  }))
    assert.equal(expand(line), expected);
});

test('the flags of the user’s program do not turn a task into a service', () => {
  for (const rest of ['sim --restart 1', '-- sim -p 1:2', '--sync sim --restart 1', '-p 80 sim'])
    assert.equal(expand(`run -d --name x ${rest}`), `run -d --name x ${rest}`);
});
