/** Tests the checks of a pool's definition, and the commands of the providers. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { testOffer } from '../testing.ts';
import type { ProviderDefinition, ProviderKind } from './definition.ts';
import { checkDefinition, providers } from './providers.ts';

function definitionOf(
  provider: ProviderKind,
  fields: Partial<ProviderDefinition> = {},
): ProviderDefinition {
  const offer = { ...testOffer, provider };
  return { offer, args: ['a'], program: ['muster'], env: {}, worker_env: {}, ...fields };
}

test('the kubernetes provider needs an image', () => {
  for (const fields of [{}, { image: '' }])
    assert.throws(() => checkDefinition(definitionOf('kubernetes', fields)), /needs an image/);
  checkDefinition(definitionOf('kubernetes', { image: 'muster:1' }));
});

test('values that would have no effect, or could never work, are rejected', () => {
  const rejects = (provider: ProviderKind, fields: Partial<ProviderDefinition>, message: RegExp) =>
    assert.throws(() => checkDefinition(definitionOf(provider, fields)), message);
  rejects('command', { image: 'muster:1' }, /only to the kubernetes provider/);
  rejects('command', { program: [''] }, /--program is empty/);
  rejects('command', { offer: { ...testOffer, gpu_memory_bytes: 1 } }, /needs --gpus/);
  rejects('command', { worker_env: { MUSTER_JOIN: 'a' } }, /cannot set MUSTER_JOIN/);
  rejects('muster', { env: { MUSTER_SERVER: 'https://a' } }, /API key/);
});

test('the settings of the workers must exist and be valid', () => {
  const check = (name: string, value: string) =>
    checkDefinition(definitionOf('command', { worker_env: { [name]: value } }));
  for (const name of ['MUSTER_LOG_LEVLE', 'muster_log_level']) {
    assert.throws(() => check(name, 'debug'), {
      message: `--worker-env: unknown setting ${name}`,
      suggestion: 'did you mean MUSTER_LOG_LEVEL?',
    });
  }
  assert.throws(() => check('MUSTER_LOG_LEVEL', 'loud'), /--worker-env: .*log\.level/);
  check('MUSTER_LOG_LEVEL', 'debug');
  check('CLUSTER_NAME', 'any');
});

test('a worker in another cluster reserves little memory for compiled code', () => {
  const context = { ...definitionOf('muster'), pool: 'p', scope: '', logDirectory: '', muster: [] };
  const [secret] = providers.muster.start(context, 'p-00000000', 'muster1-a');
  assert.match(secret?.stdin ?? '', /^export BUN_JSC_jitMemoryReservationSize=67108864$/m);
});
