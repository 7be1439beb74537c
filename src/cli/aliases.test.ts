/** Tests the translation of other tools' commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { composeVariables, expandAlias } from './aliases.ts';

const expand = (line: string) => expandAlias(line.split(' ')).join(' ');

test('the commands of Docker become Muster’s', () => {
  for (const [line, expected] of Object.entries({
    'node inspect nas': 'nodes show nas',
    'delete job': 'rm job',
    'volume backup db -o db.tar': 'volumes export db db.tar',
    'volume backup db -o json': 'volumes backup db -o json',
    'backup ls shop': 'volumes snapshots shop',
    'promote shop --yes': 'volumes promote shop --yes',
    'promote --yes': 'admin promote --yes',
    'compose --profile debug down -v': 'projects down -v',
    'docker container ls': 'ps',
    'docker volume inspect db': 'volumes show db',
    'docker compose up -d': 'deploy --file=. -d',
    'docker container run nginx': 'docker run nginx',
    'user add ben': 'admin users create ben',
    'compose -f a.yaml up -d': 'deploy --file=a.yaml -d',
  }))
    assert.equal(expand(line), expected);
});

test('no line reaches a command that it does not name', () => {
  for (const line of [
    'run -d -p 80:80 nginx',
    'restart',
    'pause',
    'docker login a',
    'docker system down',
  ])
    assert.equal(expand(line), line);
});

test('only the flags before the verb of compose select the project', () => {
  assert.deepEqual(composeVariables('compose -f a -f b -p x --env-file=e logs -f web'.split(' ')), {
    COMPOSE_FILE: 'a:b',
    COMPOSE_PROJECT_NAME: 'x',
    COMPOSE_ENV_FILES: 'e',
  });
});
