// A service on a cluster from coordctl init. It has only COORDCTL_LOGIN, with a file from coordctl user add.
const assert = require("node:assert/strict");
const { connect, test } = require("./support");

test("the login file gives the rights of its user, and no more", async () => {
  const client = connect();
  await client.lock("billing/run", (guard) => client.put("billing/total", "7", { guard }));
  assert.equal((await client.get("billing/total")).value, "7");
  await assert.rejects(client.get("payroll/total"), { code: "permissionDenied" });
});
