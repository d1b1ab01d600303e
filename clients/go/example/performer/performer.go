// Package performer serves protos/performer/performer.proto for the example.
// A project from Hourglass's template has its own stubs and server, and does not need this package.
package performer

import (
	"context"
	"fmt"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"hourglass-workflow/workflow"
)

// TaskRequest is the request of ExecuteTask.
type TaskRequest struct {
	TaskId  []byte `protobuf:"bytes,1,opt,name=task_id,proto3"`
	Payload []byte `protobuf:"bytes,2,opt,name=payload,proto3"`
}

func (r *TaskRequest) GetTaskId() []byte  { return r.TaskId }
func (r *TaskRequest) GetPayload() []byte { return r.Payload }
func (r *TaskRequest) Reset()             { *r = TaskRequest{} }
func (r *TaskRequest) String() string     { return fmt.Sprintf("request %s", r.TaskId) }
func (*TaskRequest) ProtoMessage()        {}

// TaskResponse is the response of ExecuteTask.
type TaskResponse struct {
	TaskId []byte `protobuf:"bytes,1,opt,name=task_id,proto3"`
	Result []byte `protobuf:"bytes,2,opt,name=result,proto3"`
}

func (r *TaskResponse) Reset()         { *r = TaskResponse{} }
func (r *TaskResponse) String() string { return fmt.Sprintf("response %s", r.TaskId) }
func (*TaskResponse) ProtoMessage()    {}

// Serve validates and handles tasks on host:port until the process ends. Errors are INTERNAL, as in Hourglass's server.
func Serve(address string, worker workflow.Worker[*TaskRequest, TaskResponse]) error {
	execute := func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		request := new(TaskRequest)
		if err := decode(request); err != nil {
			return nil, err
		}
		if err := worker.ValidateTask(request); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
		response, err := worker.HandleTask(request)
		if err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
		return response, nil
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	server := grpc.NewServer()
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: "eigenlayer.hourglass.v1.performer.PerformerService",
		Methods:     []grpc.MethodDesc{{MethodName: "ExecuteTask", Handler: execute}},
	}, nil)
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	return server.Serve(listener)
}
