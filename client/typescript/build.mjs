// Builds the package into dist. It needs only Node.js and TypeScript, whose node_modules/.bin must
// be on the PATH.
//
//   dist/cjs    The CommonJS build and the type declarations. Node.js always runs this build.
//   dist/*.js   ES modules that re-export dist/cjs. A process that both imports and requires the
//               package therefore has one copy of each class.
//   dist/esm    The ES module build, for bundlers. An ES module bundle cannot contain the CommonJS
//               build, because it cannot call require for Node.js modules.
//
// In package.json, bundlers select dist/esm with the "module" or "default" condition. Node.js
// selects dist/*.js with "node-addons" or "module-sync"; "node" would also match bundlers.

import { execSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const ENTRY_POINTS = ["index", "guard", "testing"];
const MODULE_URL = 'require("node:url").pathToFileURL(__filename).href';

process.chdir(import.meta.dirname);
rmSync("dist", { recursive: true, force: true });
execSync("tsc -p tsconfig.dist.json", { stdio: "inherit" });

// The nearest package.json determines the module format that tsc emits, so tsc compiles a copy.
cpSync("src", "dist/src", { recursive: true });
for (const name of readdirSync("dist/src", { recursive: true }).filter((name) => name.endsWith(".ts"))) {
  const file = `dist/src/${name}`;
  writeFileSync(file, readFileSync(file, "utf8").replaceAll("import.meta.url", MODULE_URL));
}
writeFileSync("dist/src/package.json", '{ "type": "commonjs" }\n');
execSync("tsc -p tsconfig.cjs.json", { stdio: "inherit" });
cpSync("dist/src/package.json", "dist/cjs/package.json");
rmSync("dist/src", { recursive: true });

for (const entry of ENTRY_POINTS) {
  const path = `./cjs/${entry}.js`;
  // The names are listed because "export *" would also export __esModule.
  const names = Object.keys(createRequire(import.meta.url)(`./dist/${path}`));
  writeFileSync(`dist/${entry}.js`, `export { ${names.join(", ")} } from "${path}";\n`);
  writeFileSync(`dist/${entry}.d.ts`, `export * from "${path}";\n`);
}
