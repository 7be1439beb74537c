/** Tests that the command lines of Hypercore print their equivalents. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runCliToCompletion } from './testing.ts';

const equivalents = {
  cluster: 'up',
  'cluster 192.0.2.1:7946': 'join 192.0.2.1',
  'cluster spawn --cpu 2 --mem 512 --image nginx:1 --ports 443:8080':
    'deploy nginx --image nginx:1 --cpus 2 --memory 512m --port 8080',
  'cluster spawn --image-ref=example.org/a/web --ports 80:80,443:80,9443:9090 --env A=b':
    'deploy web --image example.org/a/web --cpus 1 --memory 512m --port 80 --publish 9443:9090 --env A=b',
  'cluster list': 'services list',
  'cluster logs --id web': 'services logs web',
  'hypercore cluster stop --id=web': 'services remove web',
  spawn: 'run --detach --isolation microvm --image IMAGE',
  'hypercore list': 'tasks list',
  'hypercore stop a1': 'tasks cancel a1',
  'hypercore attach a1': 'exec --console a1',
};

test('each command line of Hypercore prints the exact equivalent', async () => {
  for (const [line, equivalent] of Object.entries(equivalents)) {
    const { code, stderr } = await runCliToCompletion(line.split(' '), {});
    assert.deepEqual([code, /run: muster (.*)/i.exec(stderr)?.[1]], [2, equivalent], stderr);
  }
});
