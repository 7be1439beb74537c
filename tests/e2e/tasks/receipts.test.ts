/** End-to-end tests of receipts, `--reuse`, `retry --compare` and `--verify`, with one faulty node. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, test } from 'node:test';
import type { TaskView } from '../../../src/core/tasks/api/tasks.ts';
import type { ReceiptView } from '../../../src/core/tasks/receipts/api.ts';
import { condaPrefix } from '../../setup/system-packages.js';
import { until } from '../../support/until.ts';
import type { MusterNode } from '../support/muster-node.ts';
import { useTestBed } from '../support/test-bed.ts';

const guide = await readFile(new URL('../../../docs/guides/receipts.md', import.meta.url), 'utf8');
const lacksCosign = !existsSync(join(condaPrefix, 'bin', 'cosign')) && 'cosign is not installed';

describe('receipts', () => {
  let controller: MusterNode;
  let honest: MusterNode;
  let cwd: string;

  useTestBed(async (bed) => {
    [controller, honest] = await bed.cluster(
      ['controller', 'honest', 'faulty'],
      {},
      async (node) => {
        // On this machine, `sort` reverses its input instead of sorting it.
        if (node.name === 'faulty')
          await node.machine.expect('mount', '--bind', '/usr/bin/tac', '/usr/bin/sort');
      },
    );
    cwd = join(bed.directory, 'project');
    await mkdir(cwd);
    await writeFile(join(cwd, 'data'), 'b\na\nc\n');
  });

  const muster = (...args: readonly string[]) => controller.muster(args, { cwd });
  const expect = async (...args: readonly string[]) => {
    const ended = await muster(...args);
    assert.equal(ended.exitCode, 0, `muster ${args.join(' ')}: ${ended.stdout}${ended.stderr}`);
    return ended;
  };
  const train = [
    '--no-stdin',
    '--input',
    'data',
    '--output',
    'model.pt',
    '--',
    'sh',
    '-c',
    'sort data | tee model.pt',
  ];
  const model = () => readFile(join(cwd, 'model.pt'), 'utf8');

  /** Asserts that `check` accepts the model, and rejects it after one byte has changed. */
  async function assertDetectsChange(
    check: () => Promise<{ exitCode: number | null; stderr: string }>,
  ) {
    const accepted = await check();
    assert.equal(accepted.exitCode, 0, accepted.stderr);
    await writeFile(join(cwd, 'model.pt'), 'a\nb\nd\n');
    assert.equal((await check()).exitCode, 1);
    await writeFile(join(cwd, 'model.pt'), 'a\nb\nc\n');
  }

  const commandInGuide = (program: string) => () => {
    const [, script = 'false'] =
      new RegExp(`\`\`\`sh\n(${program} .*?)\`\`\``, 's').exec(guide) ?? [];
    const env = { PATH: `/usr/bin:${condaPrefix}/bin` };
    return controller.machine.execute('sh', ['-c', script], { cwd, env });
  };

  test('a file leads to its receipt, which is verified offline', async () => {
    await expect('run', '--name', 'train', '--on', 'honest', ...train);
    const { stdout } = await expect('receipt', 'show', 'model.pt');
    assert.match(
      stdout,
      /sort data.*SIGNED BY +honest.*input +data +[0-9a-f]{64}\noutput +model.pt/s,
    );
    await expect('receipt', 'export', 'train', '--into', 'receipt');
    await assertDetectsChange(() => muster('receipt', 'verify', 'receipt'));
    await assertDetectsChange(commandInGuide('openssl'));

    const envelope = JSON.parse(await readFile(join(cwd, 'receipt/receipt.dsse.json'), 'utf8'));
    const payload = btoa(atob(envelope.payload).replace('sort data', 'sort date'));
    await writeFile(join(cwd, 'receipt/forged.json'), JSON.stringify({ ...envelope, payload }));
    assert.equal((await muster('receipt', 'verify', 'receipt/forged.json')).exitCode, 1);
    assert.match((await muster('receipt', 'verify', 'data')).stderr, /not a receipt/);
    assert.match(
      (await muster('receipt', 'show', 'data')).stderr,
      /none of your tasks produced this file/,
    );
  });

  test('a wrong path is reported as an invalid argument', async () => {
    for (const [args, expected] of [
      [['export', 'train', '--into', 'data'], /directory/],
      [['show', './receipt'], /is a directory/],
      [['show', '.'], /"." is not a valid name or ID/],
      [['verify', 'missing'], /export the receipt first/],
    ] as const) {
      const { exitCode, stderr } = await muster('receipt', ...args);
      assert.match(stderr, expected);
      assert.equal(exitCode, 2, stderr);
    }
  });

  test('an output of a failed task is not reported as a forgotten input', async () => {
    const failing = [
      '--no-stdin',
      '--output',
      'part.txt',
      '--',
      'sh',
      '-c',
      'date > part.txt; exit 3',
    ];
    const { exitCode, stderr } = await muster('run', ...failing);
    assert.deepEqual([exitCode, stderr], [3, '']);
  });

  test('an empty file does not pass for an empty standard output', async () => {
    await expect('run', '--name', 'quiet', '--receipt', '--no-stdin', '--', 'true');
    await expect('receipt', 'export', 'quiet', '--into', 'quiet-receipt');
    await writeFile(join(cwd, 'truncated'), '');
    assert.equal((await muster('receipt', 'verify', 'quiet-receipt', 'truncated')).exitCode, 1);
  });

  test('cosign verifies the receipt', { skip: lacksCosign }, () =>
    assertDetectsChange(commandInGuide('cosign')),
  );

  test('an identical task reuses the result, and a changed input runs again', async () => {
    await rm(join(cwd, 'model.pt'));
    const reused = await expect('run', '--reuse', '--on', 'honest', ...train);
    assert.match(reused.stderr, /reused the result of/);
    assert.deepEqual([reused.stdout, await model()], ['a\nb\nc\n', 'a\nb\nc\n']);
    await writeFile(join(cwd, 'data'), 'c\na\nb\n');
    assert.doesNotMatch(
      (await expect('run', '--reuse', '--on', 'honest', ...train)).stderr,
      /reused/,
    );
    assert.equal((await muster('run', '--reuse', '--network', ...train)).exitCode, 2);

    const long = ['run', '--reuse', '--no-stdin', '--', 'sh', '-c', 'seq 50000; echo $MUSTER_TASK'];
    assert.equal((await expect(...long)).stdout, (await expect(...long)).stdout);
  });

  test('a sweep runs only its new items', async () => {
    const sweep = async (...items: readonly string[]) =>
      (await expect('map', '--reuse', '-k', 'echo {} $MUSTER_TASK', ':::', ...items)).stdout
        .trim()
        .split('\n');
    const first = await sweep('a', 'b');
    const second = await sweep('new', 'a', 'b');
    assert.deepEqual(second.slice(1), first);
    assert.match(second[0] ?? '', /^new \w+$/);
    const third = await expect('map', '--reuse', 'echo {} $MUSTER_TASK', ':::', 'a', 'b', 'c');
    assert.match(third.stderr, /reused 2 of 3 results/);

    await writeFile(join(cwd, 'jobs.json'), JSON.stringify([{ command: ['date', '+%N'] }]));
    const submit = async () => {
      const id = (await expect('submit', '--reuse', 'jobs.json')).stdout.trim();
      await expect('wait', id);
      return await controller.task(id);
    };
    const { id } = await submit();
    assert.equal((await submit()).reused_from, id);
  });

  test('the tasks of an array share a sandbox unless they ask not to, and their receipts say so', async () => {
    const sweep = async (...flags: readonly string[]) => {
      const script = 'cp {} {}.copy; echo $MUSTER_TASK $$';
      const files = ['--input', '{}', '--output', '{}.copy', '--on', 'honest', '-j', '1', '-k'];
      const { stdout } = await expect('map', ...files, ...flags, script, ':::', 'data', 'other');
      const [id = '', pid] = stdout.trim().split('\n').at(-1)?.split(' ') ?? [];
      assert.equal(await readFile(join(cwd, 'other.copy'), 'utf8'), 'other');
      await expect('receipt', 'export', id, '--into', id);
      await expect('receipt', 'verify', id);
      const envelope = JSON.parse(await readFile(join(cwd, id, 'receipt.dsse.json'), 'utf8'));
      // The first command in a sandbox has the pid 2.
      return [pid !== '2', atob(envelope.payload).includes('"shared_sandbox":true')];
    };
    await writeFile(join(cwd, 'other'), 'other');
    assert.deepEqual(await sweep(), [true, true]);
    assert.deepEqual(await sweep('--fresh-sandbox'), [false, false]);
  });

  test('retry --compare names the files that differ on another node', async () => {
    await expect('run', '--name', 'suspect', '--on', 'faulty', ...train);
    const { exitCode, stdout } = await muster('retry', 'suspect', '--compare');
    assert.match(stdout, /differ\n.*standard output +changed\nmodel.pt +changed/s);
    assert.equal(exitCode, 1);
    await expect('run', '--name', 'plain', '--on=-faulty', '--no-stdin', '--', 'echo', 'same');
    assert.match((await expect('retry', 'plain', '--compare')).stdout, /are identical/);
  });

  test('Ctrl-C cancels the task that retry --compare has started', async () => {
    const script = 'test "$MUSTER_NODE" = honest || { echo started; exec sleep 600; }';
    await expect('run', '--name', 'slow', '--on', 'honest', '--no-stdin', '--', 'sh', '-c', script);
    const retry = controller.start(['retry', 'slow', '--compare']);
    await until('the new task runs', async () =>
      (await muster('logs', 'slow')).stdout.includes('started'),
    );
    retry.signal('SIGINT');
    const { exitCode, stderr } = await retry.ended;
    assert.match(stderr, /cancelled/);
    assert.equal(exitCode, 130);
  });

  test('a long standard output is verified, also when it is reused', async () => {
    const expected = Array.from({ length: 100_000 }, (_, at) => `${at + 1}\n`).join('');
    const command = ['run', '--verify', '2', '--reuse', '--no-stdin', '--', 'seq', '100000'];
    for (const reason of [/verified by/, /reused/]) {
      const { stdout, stderr } = await expect(...command);
      assert.ok(stdout === expected, `${stdout.length} of ${expected.length} bytes`);
      assert.match(stderr, reason);
    }
  });

  test('a node with wrong results is outvoted, loses reliability and raises an alert', async () => {
    assert.match((await muster('run', '--verify', '4', ...train)).stderr, /too few nodes/);
    // Without the third node at first, the faulty one must be among the first two.
    await expect('nodes', 'drain', 'honest');
    const running = expect('run', '--name', 'verified', '--verify', '2', ...train);
    await until('two nodes have reported', async () => {
      const { attempts } = await controller.json<TaskView>('tasks', 'show', 'verified');
      return attempts?.length === 2;
    });
    assert.equal((await expect('logs', 'verified')).stdout, '');
    assert.notEqual((await expect('logs', 'verified', '--attempt', '1')).stdout, '');
    await expect('nodes', 'undrain', 'honest');
    const { stdout, stderr } = await running;
    assert.deepEqual([stdout, await model()], ['a\nb\nc\n', 'a\nb\nc\n']);
    assert.match(stderr, /verified by controller, honest; outvoted: faulty/);
    await until('the alert fires', async () =>
      /firing +wrong_result.*faulty/.test(await controller.expect('alerts', 'list')),
    );
    await writeFile(
      join(cwd, 'reliable.toml'),
      '[[rule]]\nname = "r"\nmessage = "unreliable"\nplace = "node.reliability > 0.9"\n',
    );
    await expect('policy', 'apply', 'reliable.toml');
    assert.match((await muster('plan', '--on', 'faulty')).stdout, /unreliable/);
    await expect('policy', 'remove');
  });

  test('a receipt reveals no secret, and other accounts can neither read nor reuse it', async () => {
    await controller.muster(['secrets', 'set', 'TOKEN'], { stdin: 'secret-value' });
    await expect(
      'run',
      '--name',
      'private',
      '--receipt',
      '--secret',
      'TOKEN',
      '--env',
      'KEY=variable-value',
      '--no-stdin',
      '--',
      'true',
    );
    const { envelope, spec_salt: salt } = await controller.json<ReceiptView>(
      'receipt',
      'show',
      'private',
    );
    assert.match(atob(envelope.payload), /"KEY".*"TOKEN"/);
    assert.doesNotMatch(atob(envelope.payload), new RegExp(`-value|${salt}`));

    const key = await controller.expect('keys', 'create', '--name=ops', '--role=submitter', '-q');
    const asOther = { cwd, env: { MUSTER_API_KEY: key.trim() } };
    const { task_id: id } = await controller.json<ReceiptView>('receipt', 'show', 'train');
    assert.match(
      (await honest.muster(['receipt', 'show', id], asOther)).stderr,
      /PERMISSION_DENIED/,
    );
    assert.match(
      (await honest.muster(['receipt', 'show', 'model.pt'], asOther)).stderr,
      /NOT_FOUND/,
    );
    const other = await honest.muster(['run', '--reuse', '--on', 'honest', ...train], asOther);
    assert.deepEqual([other.exitCode, /reused/.test(other.stderr)], [0, false]);
  });

  test('a receipt stays valid after its node has been removed', async () => {
    await expect('nodes', 'remove', 'honest', '--yes');
    await expect('receipt', 'export', 'train', '--into', 'later');
    await expect('receipt', 'verify', 'later', 'model.pt');
  });
});
