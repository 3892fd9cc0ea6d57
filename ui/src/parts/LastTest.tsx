import { Link } from "react-router";
import type { Schema } from "../api/client";
import { pageOfOperation } from "../subjects";
import { Ago } from "./Time";

/** When a workload was last tested, and why that no longer counts. `brief` leaves the details out. */
export function LastTest({ of: { lastTest: test }, brief }: { of: Schema["Subject"]; brief?: boolean }) {
  if (!test) return "never";
  const time = <Ago time={test.time} />;
  const changes = brief ? "Changed since" : test.changes.join(" ");
  return (
    <>
      {brief ? time : <Link to={pageOfOperation(test.id)}>{time}</Link>}
      {(!test.passed || test.changes.length > 0) && (
        <div className="subtle">{test.passed ? changes : "Did not pass"}</div>
      )}
    </>
  );
}
