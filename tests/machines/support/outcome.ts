/** Compares the result of a step with the outcome that the matrix records. */
import assert from 'node:assert/strict';

/** The result of a step that does not work. `summary` explains it in the documentation. */
export type Outcome =
  | {
      readonly type: 'rejected';
      readonly summary: string;
      /** Text that the error must contain. */
      readonly remedy: string;
    }
  | {
      readonly type: 'known failure';
      readonly summary: string;
      readonly symptom: RegExp;
    };

/** Muster refused a command, and changed nothing. The message is the command's output. */
export class Rejection extends Error {}

/** Runs a step and returns whether it worked. Throws if the result is not the recorded one. */
export async function checkOutcome(
  expected: Outcome | undefined,
  step: () => Promise<void>,
): Promise<boolean> {
  try {
    await step();
  } catch (error) {
    if (expected === undefined || !(error instanceof Error)) throw error;
    const isExpected =
      expected.type === 'rejected'
        ? error instanceof Rejection && error.message.includes(expected.remedy)
        : expected.symptom.test(error.message);
    if (isExpected) return false;
    const recorded = expected.type === 'rejected' ? expected.remedy : expected.symptom.source;
    throw new Error(`expected "${expected.type}: ${recorded}", but got:\n${error.message}`, {
      cause: error,
    });
  }
  if (expected)
    assert.fail('this step works now: delete its outcome in matrix.ts, and run npm run docs');
  return true;
}
