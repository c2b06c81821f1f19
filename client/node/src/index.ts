// The package's public names. It is one CommonJS module, so `import` and `require` get the same classes.

export { Client } from "./client";
export { CoordError, LockLostError, type Outcome } from "./errors";
export { shardOf } from "./group";
export * from "./types";
