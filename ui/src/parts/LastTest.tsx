import { Link } from "react-router";
import type { Schema } from "../api/client";
import { pageOfOperation } from "../subjects";
import { Ago } from "./Time";
import { State } from "./Verdict";

/** The result of a workload's last test, and whether that still applies. */
export function testState({ lastTest: test }: Schema["Subject"]): Pick<Schema["Verdict"], "health" | "state"> {
  if (!test) return { health: "warning", state: "Never tested" };
  if (test.pointOnly) return { health: "warning", state: "Point only" };
  if (!test.passed) return { health: "critical", state: "Test failed" };
  if (test.volumesOnly) return { health: "warning", state: "Volumes only" };
  if (test.poweredOn) return { health: "warning", state: "Powered on" };
  return test.changes.length > 0 ? { health: "warning", state: "Changed" } : { health: "ok", state: "Verified" };
}

/** The badge of a workload's last test, its time, and what has changed since. `brief` leaves the changes out. */
export function LastTest({ of, brief }: { of: Schema["Subject"]; brief?: boolean }) {
  const test = of.lastTest;
  if (!test) return "never";
  const time = <Ago time={test.time} />;
  return (
    <>
      <State verdict={testState(of)} />
      {brief ? (
        <div className="subtle">{time}</div>
      ) : (
        <>
          {" "}
          <Link to={pageOfOperation(test.id)}>{time}</Link>
          {test.changes.map((change) => (
            <div key={change} className="subtle message">
              {change}
            </div>
          ))}
        </>
      )}
    </>
  );
}
