/** Tests for the `docker create` command line. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { createArguments } from './create-arguments.ts';

const launch = {
  key: { taskId: 'a', attempt: 1 },
  directory: '/attempts/active/a.1',
  image: 'sha256:1',
  command: ['--gpus', 'x'],
  env: { TOKEN: 'hunter2' },
  stdin: false,
  isolationLevel: 'container' as const,
  network: 'none' as const,
  outputBytes: 1,
  leased: false,
};

function textOf(
  overrides: Partial<Parameters<typeof createArguments>[0]>,
  cpusWithoutQuota?: number,
): string {
  const place = {
    cpusWithoutQuota,
    shimOptions: [],
    name: 'name',
    engine: 'docker',
    mounts: {
      binds: [
        {
          source: '/volumes/a,b',
          target: '/data',
          isReadOnly: false,
          isFile: false,
          kind: 'volume',
        },
      ],
      exposesPrivateFiles: false,
    },
    deviceGroups: [44],
    secretsDirectory: '/s',
  } as const;
  return createArguments({ ...launch, ...overrides }, place, { Entrypoint: ['/start'] }).join(' ');
}

test('a container gets only the GPUs reserved for it', () => {
  assert.match(textOf({ devices: ['/dev/kfd'] }), / --device \/dev\/kfd --group-add 44 sha/);
  assert.ok(!/ --(gpus|device) .* sha256:1 /.test(textOf({})));
});

test('without a CFS quota, a CPU limit is rounded up to whole CPUs', () => {
  assert.match(textOf({ cpus: 1.5 }, 4), / --cpuset-cpus (0,1|1,2|2,3|3,0) --pids/);
});

test('limits become engine options, and the command follows the image', () => {
  const limited = textOf({ memoryBytes: 64 << 20, cpus: 0.5, pids: 9 });
  assert.match(limited, /--memory 67108864 --memory-swap 67108864 --cpus 0\.5 --pids-limit 9 /);
  assert.ok(limited.endsWith(' sha256:1 --gpus x'));
});

test('a task’s entrypoint overrides the image’s', () => {
  const text = textOf({ entrypoint: ['/mine', '-v'] });
  assert.match(text, / --entrypoint \/mine .* sha256:1 -v --gpus x$/);
});

test('the image’s shell sets secret variables before it runs the entrypoint', () => {
  const text = textOf({ secrets: { PASSWORD: 'hunter2' } });
  assert.ok(!text.includes('hunter2'));
  assert.match(text, / --entrypoint \/bin\/sh .* sha256:1 -c .*exec "\$@" sh \/start --gpus x$/);
  assert.match(text, /--mount type=bind,"source=\/volumes\/a,b",target=\/data /);
});

test('the command line has no secrets, and networking is enabled only on request', () => {
  assert.ok(!textOf({}).includes('hunter2'));
  assert.match(textOf({}), / --network none /);
  assert.match(textOf({ network: 'host' }), / --network host /);
  assert.ok(!textOf({ network: 'outbound' }).includes('--network'));
  const ports = [{ host: 1234, container: 80 }];
  assert.ok(
    !textOf({ network: 'outbound', ports }).includes('1234'),
    'ports must not be published',
  );
});
