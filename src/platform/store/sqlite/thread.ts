import { workerData } from 'node:worker_threads';
import { openEngine } from './engine.ts';
import { serveThread } from './serve-thread.ts';
import type { ThreadOptions } from './thread-client.ts';

// `SqliteStore` starts this file, with these data.
const options = workerData as ThreadOptions;
serveThread(options.path, () => openEngine(options));
