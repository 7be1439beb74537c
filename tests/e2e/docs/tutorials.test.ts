/**
 * Follows the tutorials that need only Muster. first-hour.test.ts follows the first one, and the files of
 * this name in tests/peers follow the others.
 */
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { type TestBed, useTestBed } from '../support/test-bed.ts';
import { codeBlocks, followTutorial } from '../support/tutorial.ts';

describe('the tutorials', () => {
  let bed: TestBed;
  useTestBed(async (created) => {
    bed = created;
  });

  test('a parameter sweep resumes from its checkpoints, and curl runs a task', async () => {
    const [{ machine, home }] = await bed.cluster(['server']);
    await followTutorial(machine, 'parameter-sweep', { home });
    await followTutorial(machine, 'rest-api', { home });
  });

  test('a saved batch makes thumbnails of only the new pictures', async () => {
    const [{ machine, home }] = await bed.cluster(['nas']);
    await followTutorial(machine, 'nightly-thumbnails', { home });
  });

  test('a tutorial runs every command in the index of the examples', async () => {
    const names = ['first-cluster', 'parameter-sweep', 'self-hosting', 'llm'];
    const blocks = await Promise.all(names.map((name) => codeBlocks(`docs/tutorials/${name}.md`)));
    for (const { code } of await codeBlocks('examples/README.md'))
      assert.ok(
        blocks.flat().some((block) => block.code.includes(code)),
        code,
      );
  });
});
