/** The entry point of the store's thread. */
import { workerData } from 'node:worker_threads';
import { openEngine } from './engine.ts';
import { serveThread } from './serve-thread.ts';
import type { ThreadOptions } from './thread-client.ts';

// `SqliteStore` starts this module with these options.
const options = workerData as ThreadOptions;
serveThread(options.path, () => openEngine(options));
