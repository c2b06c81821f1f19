package coord_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

func succeed(context.Context, *coord.Run) error { return nil }

func latestRun(client *coord.Client, job string) string {
	run := must(client.JobInfo(ctx, job, 1)).Runs[0]
	return fmt.Sprint(run.Outcome, " ", run.Attempts)
}

func TestRunOnce_WaiterAttemptsOnlyAfterAFailure(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	for name, outcome := range map[string]error{"job-done": nil, "job-failed": errors.New("declined")} {
		keys, ran := make(chan string, 2), make(chan bool)
		_, err := client.RunOnce(ctx, name, func(_ context.Context, first *coord.Run) error {
			keys <- first.Key() + "2"
			go func() {
				ran <- must(client.RunOnce(ctx, name, func(_ context.Context, second *coord.Run) error {
					keys <- fmt.Sprint(second.Key(), second.Attempt())
					return nil
				}, coord.Window(time.Hour)))
			}()
			awaitWaiter(t, name, true)
			matches(t, failure(client.RunOnce(ctx, name, nil, coord.RunID(first.ID()), coord.Wait(0))), coord.ErrLockBusy)
			return outcome
		}, coord.Window(time.Hour))
		equal(t, err, outcome)
		if equal(t, <-ran, outcome != nil); outcome != nil {
			equal(t, <-keys, <-keys)
		}
		equal(t, must(client.RunOnce(ctx, name, nil, coord.Window(time.Hour))), false)
	}
}

func TestRunOnce_InterruptedWorkIsNotDone(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	call := func(ctx context.Context, work func(*coord.Run)) error {
		return failure(client.RunOnce(ctx, "job-stopped", func(_ context.Context, run *coord.Run) error {
			work(run)
			return nil
		}, coord.RunID("a")))
	}
	ended := make(chan any)
	for cause, end := range map[any]func(){"boom": func() { panic("boom") }, nil: runtime.Goexit} {
		go func(end func()) {
			defer func() { ended <- recover() }()
			call(ctx, func(*coord.Run) { end() })
		}(end)
		equal(t, <-ended, cause)
	}
	cancellable, cancel := context.WithCancel(ctx)
	matches(t, call(cancellable, func(*coord.Run) { cancel() }), context.Canceled)
	equal(t, latestRun(client, "job-stopped"), "failed 3")
	matches(t, call(ctx, func(*coord.Run) { coordctl(t, "", "lock", "--break", "job-stopped") }), coord.ErrLockLost)
	equal(t, latestRun(client, "job-stopped"), "lost 4")
	matches(t, failure(client.RunOnce(ctx, "job-stopped", nil, coord.RunID("a"), coord.NoRetry())), coord.ErrRunFailed)
}

func TestRunOnce_ReportOutlastsItsResponseAndItsSession(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address})
	proxy.inject("PUT /v1/jobs", inTurn(refuse(500, "internal"), loseResponse, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		ask("DELETE", "sessions/"+r.URL.Query().Get("session"))
		forward.ServeHTTP(w, r)
	}))
	equal(t, must(client.RunOnce(ctx, "job-reported", succeed, coord.RunID("a"))), true)
	equal(t, latestRun(client, "job-reported"), "done 1")
}

func TestRunOnce_WorkPastItsMaxTimeFails_AndKeepsTheLockUntilItReturns(t *testing.T) {
	t.Parallel()
	client, id := connect(t, coord.Config{}), coord.RunID("a")
	for _, result := range []error{nil, errors.New("stopped")} {
		_, err := client.RunOnce(ctx, "job-slow", func(working context.Context, run *coord.Run) error {
			<-working.Done()
			matches(t, failure(client.RunOnce(ctx, "job-slow", nil, id, coord.Wait(0))), coord.ErrLockBusy)
			return result
		}, id, coord.MaxTime(50*time.Millisecond))
		matches(t, err, coord.ErrDeadlineExceeded, context.DeadlineExceeded)
	}
	equal(t, latestRun(client, "job-slow"), "failed 2")
	equal(t, must(client.RunOnce(ctx, "job-slow", succeed, id, coord.MaxTime(time.Hour))), true)
	matches(t, failure(client.RunOnce(ctx, "job-slow", nil, id, coord.MaxTime(60))), coord.ErrInvalidArgument)
	matches(t, failure(client.Lock(ctx, "job-slow", coord.MaxTime(time.Hour))), coord.ErrInvalidArgument)
}

func TestRunOnce_RepeatedReportOfAFailureIsNoLoss(t *testing.T) {
	t.Parallel()
	proxy, other, declined := startProxy(t, shared), connect(t, coord.Config{}), errors.New("declined")
	client := connect(t, coord.Config{Endpoints: proxy.address})
	proxy.inject("PUT /v1/jobs", inTurn(func(_ http.ResponseWriter, r *http.Request, forward http.Handler) {
		forward.ServeHTTP(httptest.NewRecorder(), r)
		other.RunOnce(ctx, "job-repeated", succeed, coord.RunID("a"))
		panic(http.ErrAbortHandler)
	}))
	_, err := client.RunOnce(ctx, "job-repeated", func(context.Context, *coord.Run) error { return declined }, coord.RunID("a"))
	equal(t, err, declined)
}

func TestRunOnce_RefusedReportIsALoss(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	proxy.inject("PUT /v1/jobs", refuse(401, "unauthenticated"))
	client := connect(t, coord.Config{Endpoints: proxy.address})
	matches(t, failure(client.RunOnce(ctx, "job-refused", succeed, coord.RunID("a"))), coord.ErrLockLost, coord.ErrLockNotHeld)
}

func TestJobs_AreListedAndForgotten(t *testing.T) {
	t.Parallel()
	client, name, id := connect(t, coord.Config{}), "job-listed/../\xff", "a&b\xfe"
	for _, options := range [][]coord.LockOption{{}, {coord.RunID("")}, {coord.Window(12)}, {coord.RunID(id), coord.Window(time.Hour)}} {
		matches(t, failure(client.RunOnce(ctx, name, nil, options...)), coord.ErrInvalidArgument)
	}
	must(client.RunOnce(ctx, name, succeed, coord.RunID(id), coord.ExpectEvery(time.Hour)))
	job := must(client.Jobs(ctx, "job-listed/"))[0]
	equal(t, []any{job.Name, job.ExpectEvery, job.RunCount, job.Runs[0].ID, job.LastDone.IsZero()}, []any{name, time.Hour, 1, id, false})
	matches(t, client.ForgetRun(ctx, name, ""), coord.ErrInvalidArgument)
	must(0, client.ForgetRun(ctx, name, id))
	equal(t, must(client.RunOnce(ctx, name, succeed, coord.RunID(id))), true)
	must(0, client.ForgetJob(ctx, name))
	matches(t, failure(client.JobInfo(ctx, name, 1)), coord.ErrLockNotFound)
}
