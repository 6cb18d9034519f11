import assert from "node:assert/strict";
import { test } from "node:test";
import { IdMap } from "../src/id-map.js";

test("an IdMap keeps values that outlive their slots, in order", () => {
  const map = new IdMap<string>();
  const ids = Array.from({ length: 2000 }, (_, i) => 2 ** 32 - 1000 + i);
  const isKept = (id: number) => id % 3 === 0;
  for (const id of ids) map.add(id, String(id));
  for (const id of ids) if (!isKept(id)) assert.deepEqual([map.take(id), map.take(id)], [String(id), undefined]);
  const kept = ids.filter(isKept).map(String);
  assert.deepEqual([map.size, map.values()], [kept.length, kept]);
  for (const id of ids) assert.equal(map.get(id), isKept(id) ? String(id) : undefined);
});
