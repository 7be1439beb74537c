/** Tests the translation of other tools' commands. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { composeVariables, expandAlias } from './aliases.ts';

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
    'node update --label-add a=b nas --label-rm c': 'nodes label nas a=b c=',
    'node update nas --availability=drain': 'nodes drain nas',
    'service update --replicas 3 web': 'scale web=3',
    'service update --force web': 'services restart web',
    'service update --replicas 3 --image a web': 'services update --replicas 3 --image a web',
    'stack deploy -c a.yaml shop': 'deploy --file=a.yaml --project=shop',
    'compose --profile debug down -v': 'projects down -v',
    'deploy web nginx:1': 'deploy web --image=nginx:1',
    'run -dp 80:80 lan:5000/app:1': 'deploy --create-only --name=app -dp 80:80 lan:5000/app:1',
    'container ls': 'ps',
    'user add ben': 'admin users create ben',
    'service scale web=2': 'scale web=2',
    'compose -f a.yaml up -d': 'deploy --file=a.yaml -d',
    'run -d --name web -p 80:80 nginx': 'deploy --create-only -d --name web -p 80:80 nginx',
  }))
    assert.equal(expand(line), expected);
});

test('the flags of the user’s program do not turn a task into a service', () => {
  for (const rest of ['sim --restart 1', '-- sim -p 1:2', '--sync sim --restart 1', '-p 80 sim'])
    assert.equal(expand(`run -d --name x ${rest}`), `run -d --name x ${rest}`);
});

test('only the flags before the verb of compose select the project', () => {
  assert.deepEqual(composeVariables('compose -f a -f b -p x --env-file=e logs -f web'.split(' ')), {
    COMPOSE_FILE: 'a:b',
    COMPOSE_PROJECT_NAME: 'x',
    COMPOSE_ENV_FILES: 'e',
  });
});
