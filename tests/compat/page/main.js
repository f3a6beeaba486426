// Uses the page in Chromium as an operator would, against real members. Each test builds on the
// state that the earlier ones left. PICTURES is a directory for screenshots.
//   node main.js SERVER CHROMIUM [PICTURES]

import assert from "node:assert/strict";
import { aWatchLosesNothingWhenItBreaks, foreignPagesAreRefused } from "./api.js";
import { browser, faults, page } from "./browser.js";
import { theBusiestCallerShowsWithItsPrefix } from "./callers.js";
import {
  aReasonNeedsMoreThanSpaces,
  theReleaseDialogFollowsTheQueue,
  typedTextIsDroppedOnlyAfterAQuestion,
} from "./dialogs.js";
import { thePageOutlivesItsMember } from "./failures.js";
import {
  anExactNameComesFirst,
  theFinderLeadsToALostLockAndADeletedKey,
  theHistoryMatchesLikeTheListOfLocks,
  theHistoryShowsEachAttemptOfAJob,
} from "./history.js";
import { sharedHoldersCanBeToldApart, theReleaseDialogNamesEveryNextHolder } from "./holders.js";
import { aRedisLockShowsItsRemainingTime, anOperatorEditsAndRestoresAKey, oddNamesKeepTheirBytes } from "./keys.js";
import { aHandOverWarnsOfAHigherPriority, anElectionStaysOneAfterARestart } from "./leaders.js";
import {
  aDurationKeepsItsSecondUnit,
  aFrozenHolderIsNotCalledAlive,
  aRenewalFromBeforeAnOutageIsNotShownAsRecent,
} from "./leases.js";
import { aRedisLockKeepsItsExpiry, aRestoredKeyReturnsToItsSession } from "./lifetimes.js";
import { aLongListPagesAndStandsStill, anOperatorReleasesALockByKeyboard, theFinderLeadsToASession } from "./locks.js";
import {
  aRefusedWriteNamesTheWrite,
  aWriterEditsAKeyOnAnotherUsersSession,
  anEmptyListSpeaksOnlyOfWhatTheRoleSees,
  theNextUserOverTlsSeesNothingOfTheLast,
  typedTextOutlivesTheLogin,
} from "./logins.js";
import { oneMember } from "./members.js";
import {
  aChangeLeadsToItsVersionBehindManyNewerOnes,
  aKeysVersionsOutlastACompaction,
  theChangesOfAPrefixAreFoundByTime,
} from "./record.js";
import { aNarrowRoleSeesItsPart } from "./roles.js";
import { anOperatorResumesStuckRuns } from "./runs.js";
import { aNewcomerRunsThreeCommands, thePageIsSmall } from "./start.js";
import {
  aDiffMarksWhatChangedAndNothingElse,
  anEditKeepsTheLineEnds,
  anOpenVersionNeverTurnsIntoAnother,
  joinersShowOnlyOutsideWordsAndEmoji,
  theHistoryMarksTheLineThatChanged,
} from "./values.js";
import {
  aConflictOffersAComparison,
  aFailedSaveBringsTheTextBack,
  aRefusalDoesNotEndTheDoubtAboutAnEarlierSave,
  aWriteWithALostAnswerCountsAsSaved,
  textTypedDuringASlowSaveStays,
} from "./writes.js";
import { aNodeOffersOnlyWhatWorks, anOperatorEndsAHungZooKeeperHolder } from "./zookeeper.js";

const TESTS = [
  aNewcomerRunsThreeCommands,
  thePageIsSmall,
  theBusiestCallerShowsWithItsPrefix,
  anOperatorReleasesALockByKeyboard,
  aLongListPagesAndStandsStill,
  theFinderLeadsToASession,
  anOperatorEditsAndRestoresAKey,
  oddNamesKeepTheirBytes,
  anOperatorResumesStuckRuns,
  foreignPagesAreRefused,
  aWatchLosesNothingWhenItBreaks,
  aRedisLockShowsItsRemainingTime,
  anOperatorEndsAHungZooKeeperHolder,
  aNodeOffersOnlyWhatWorks,
  theReleaseDialogFollowsTheQueue,
  theReleaseDialogNamesEveryNextHolder,
  sharedHoldersCanBeToldApart,
  aRedisLockKeepsItsExpiry,
  aRestoredKeyReturnsToItsSession,
  theHistoryMarksTheLineThatChanged,
  aDiffMarksWhatChangedAndNothingElse,
  anEditKeepsTheLineEnds,
  anOpenVersionNeverTurnsIntoAnother,
  aWriteWithALostAnswerCountsAsSaved,
  textTypedDuringASlowSaveStays,
  aConflictOffersAComparison,
  aFailedSaveBringsTheTextBack,
  typedTextIsDroppedOnlyAfterAQuestion,
  aReasonNeedsMoreThanSpaces,
  joinersShowOnlyOutsideWordsAndEmoji,
  theHistoryShowsEachAttemptOfAJob,
  theFinderLeadsToALostLockAndADeletedKey,
  theHistoryMatchesLikeTheListOfLocks,
  anExactNameComesFirst,
  aKeysVersionsOutlastACompaction,
  theChangesOfAPrefixAreFoundByTime,
  aChangeLeadsToItsVersionBehindManyNewerOnes,
  aDurationKeepsItsSecondUnit,
  aFrozenHolderIsNotCalledAlive,
  aNarrowRoleSeesItsPart,
  typedTextOutlivesTheLogin,
  theNextUserOverTlsSeesNothingOfTheLast,
  aRefusedWriteNamesTheWrite,
  aWriterEditsAKeyOnAnotherUsersSession,
  anEmptyListSpeaksOnlyOfWhatTheRoleSees,
  aRenewalFromBeforeAnOutageIsNotShownAsRecent,
  aRefusalDoesNotEndTheDoubtAboutAnEarlierSave,
  aHandOverWarnsOfAHigherPriority,
  anElectionStaysOneAfterARestart,
  thePageOutlivesItsMember,
];

try {
  const member = await oneMember();
  for (const test of TESTS) {
    await test(member);
    assert.deepEqual(faults, []);
    console.log(`ok ${test.name}`);
  }
} catch (error) {
  console.error(faults, page.url(), await page.locator("body").innerText());
  throw error;
} finally {
  await browser.close();
}
process.exit(0);
