/** The part of Bun's interface to its JavaScript engine that the simulator uses. */
declare module 'bun:jsc' {
  /** Runs all pending promise callbacks, including those that they add, before it returns. */
  export function drainMicrotasks(): void;
}
