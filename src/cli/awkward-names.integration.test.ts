/** Sends awkward names through the formats that Muster writes, in none of which they may become code. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import { parse } from 'csv-parse/sync';
import { startCluster } from '../daemon/testing/setup.ts';
import { toCsv } from '../lib/csv.ts';
import { createSystemClock } from '../lib/system/clock.ts';
import { createWebhookChannel } from '../observability/alerts/channels.ts';
import { testWebhook } from '../observability/alerts/testing/webhook.ts';
import { runCliToCompletion } from './testing.ts';

const names = [
  '=1+1',
  '@SUM(A1)',
  '+1,"2"',
  '$(echo run) `echo run`; x',
  "it's",
  '<!channel> @everyone <https://x.invalid|Sign in>',
  '[Sign in](https://x.invalid)',
  'a\u202eb',
  'a\x1b]0;title\x07\tb\rc',
];
const formula = /^[=+\-@]/;
const control = /[^\P{Cc}\n\t]/u;

const { cluster } = await startCluster();
const directory = mkdtempSync(join(tmpdir(), 'muster-names-'));
after(() => rmSync(directory, { recursive: true }));
const muster = (...args: string[]) => runCliToCompletion(args, { home: cluster.home });

for (const name of names)
  test(`the name ${JSON.stringify(name)} stays text`, async (t) => {
    const flags = ['--detach', '--quiet', '--queue-if-unsatisfiable', `--name=${name}`];
    const { code, stdout, stderr } = await muster('run', ...flags, '--', name);
    assert.equal(code, 0, stderr);
    const id = stdout.trim();

    for (const command of [['tasks', 'list'], ['tasks', 'show', id], ['why', id], ['events']]) {
      const shown = await muster(...command);
      assert.doesNotMatch(shown.stdout + shown.stderr, control, command.join(' '));
      assert.doesNotMatch(shown.stdout, /\u202e/, command.join(' '));
    }
    const listed = async (format: string) =>
      (await muster('tasks', 'list', '--format', format)).stdout;
    const tasks: { name: string }[] = JSON.parse(await listed('json'));
    assert.ok(tasks.some((task) => task.name === name));
    const tables: string[][][] = [
      parse(await listed('csv')),
      (await listed('tsv'))
        .split('\n')
        .slice(0, -1)
        .map((line) => line.split('\t')),
      parse(toCsv(['name'], [[name]])),
    ];
    for (const rows of tables) {
      assert.equal(new Set(rows.map((row) => row.length)).size, 1);
      for (const cell of rows.flat()) assert.ok(cell === '-' || !formula.test(cell), cell);
    }

    const hook = await testWebhook(t);
    const channel = createWebhookChannel({
      url: hook.url,
      secret: null,
      clock: createSystemClock(),
    });
    const message = { title: name, text: name, console: '', is_test: false, alerts: [] };
    await channel.send({ ...message, cluster: { id: 'c', name: 'home' } }, t.signal);
    const posted = JSON.parse(hook.posts[0]?.body ?? '');
    assert.deepEqual([posted.title, posted.allowed_mentions], [name, { parse: [] }]);
    assert.doesNotMatch(posted.text, /<|@\w|\]\(/);
    assert.doesNotMatch(posted.content, /@\w|\]\(/);

    // A terminal cannot show the other names as they are.
    if (/\p{C}/u.test(name)) return;
    const path = join(directory, name.replaceAll('/', ''), 'compose.yaml');
    mkdirSync(join(path, '..'));
    writeFileSync(path, 'services: { web: { image: nginx } }');
    const [, words = ''] =
      /run: muster deploy -f (.*)/.exec((await muster('apply', path)).stderr) ?? [];
    assert.equal(execFileSync('sh', ['-c', `printf %s ${words}`], { encoding: 'utf8' }), path);
  });
