package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"oxetcd.test/launcher"
)

func say(format string, arguments ...any) {
	prefix := ""
	if *childName != "" {
		prefix = "  " + *childName + " "
	}
	fmt.Printf("%s[%3.0fs] %s\n", prefix, time.Since(began).Seconds(), fmt.Sprintf(format, arguments...))
}

// fail ends the scenario, with the state of its pods.
func fail(format string, arguments ...any) {
	state := ""
	if *childName != "" {
		namespace := scenario{name: *childName}.namespace()
		state, _ = try("", "kubectl", "get", "pods,pvc", "--namespace", namespace)
		state = fmt.Sprintf("\n%s\nThe pods' logs are in log/kept/%s.", state, namespace)
	}
	say("FAILED: %s%s", fmt.Sprintf(format, arguments...), state)
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func expectRejection(err error, texts ...string) {
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(err), text) {
			fail("expected an error with %q, got %v", text, err)
		}
	}
}

// try runs a command with the given standard input, and returns its standard output.
func try(input string, words ...string) (string, error) {
	var stderr bytes.Buffer
	// Helm and kubectl must not take the CPU from the members and the writers.
	command := exec.Command("nice", words...)
	command.Stdin, command.Stderr = strings.NewReader(input), &stderr
	output, err := command.Output()
	if err != nil {
		return string(output), fmt.Errorf("%s: %w: %.3000s", strings.Join(words, " "), err, &stderr)
	}
	return strings.TrimSpace(string(output)), nil
}

func run(words ...string) string {
	output, err := try("", words...)
	check(err)
	return output
}

func temporaryDirectory() string {
	directory, err := os.MkdirTemp("/run", "scenario")
	check(err)
	return directory
}

func timeout(seconds int) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), time.Duration(seconds)*time.Second)
}

// await repeats condition until it returns no error.
func await(what string, condition func() error) {
	if err := launcher.PollFor(*awaitMax, 500*time.Millisecond, condition); err != nil {
		fail("waiting for %s: %v", what, err)
	}
}

// hold fails if condition returns an error at any poll within the given time.
func hold(what string, seconds int, condition func() error) {
	for end := time.Now().Add(time.Duration(seconds) * time.Second); time.Now().Before(end); time.Sleep(500 * time.Millisecond) {
		if err := condition(); err != nil {
			fail("expected that %s: %v", what, err)
		}
	}
}
