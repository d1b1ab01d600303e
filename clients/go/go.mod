module hourglass-workflow

go 1.23.6

// Only the example needs these modules. Their versions are those of Hourglass's template.
require google.golang.org/grpc v1.71.1

require (
	golang.org/x/net v0.36.0 // indirect
	golang.org/x/sys v0.33.0 // indirect
	golang.org/x/text v0.26.0 // indirect
	google.golang.org/genproto/googleapis/rpc v0.0.0-20250303144028-a0af3efb3deb // indirect
	google.golang.org/protobuf v1.36.6 // indirect
)
